// The slides of a sale by simulated buyers: what the cluster is doing, and the tickets sold over time.
"use strict";

const PLAIN_STATES = { ...STATES, partitioned: "cut off", unresponsive: "silent" };
// What a fault does to the members that it hits.
const EFFECTS = { kill: "killed", pause: "paused", partition: "cut off", latency: "slowed down" };
// The chart of a running sale starts with room for this many seconds.
const CHART_SECONDS_MIN = 5;
// A shorter pause in the sale is no news.
const PAUSE_SECONDS_MIN = 2;
// The stock is drawn once this share of it is sold. Any earlier, it would flatten the curve.
const STOCK_DRAWN_SHARE = 0.25;
// The room above the highest line, for its label.
const HEADROOM = 1.18;
// Faults that begin within this time of each other share a label.
const TOGETHER_SECONDS = 1;
// Only this many of the latest faults have a label, and their numbers keep this distance, in percent of the chart.
const LABELS_MAX = 4;
const MARK_WIDTH = 8;

const counted = (number, one, many) => `${number.toLocaleString("en")} ${number === 1 ? one : many}`;
const listed = (names) => new Intl.ListFormat("en").format(names);
const soldBy = ({ points }) => points.at(-1)?.[1] ?? 0;
/** Whether the unsold tickets of the other types make up for an oversold one. */
const isOversellHidden = ({ shop, worst }) => worst !== null && soldBy(shop) <= shop.stock;

/** Which members are in trouble, such as "m1 is down and m2 is cut off". Empty if none is. */
function troubleOf({ members, partitioned, fault_spans }) {
  const hitBy = (wanted) => fault_spans.filter(({ kind, until }) => kind === wanted && until === null).flatMap((span) => span.members);
  const [cutOff, replaced] = ["partition", "replace"].map(hitBy);
  const troubles = members.flatMap((state, index) => {
    const name = `m${index + 1}`;
    if (state === "down") return [`${name} is down${replaced.includes(name) ? " to change its release" : ""}`];
    if (partitioned.includes(index) && cutOff.includes(name)) return [`${name} is cut off`];
    return state === "unresponsive" ? [`${name} does not respond`] : [];
  });
  return listed(troubles);
}

const hasConnectedLeader = ({ members, partitioned }) => members.some((state, index) => state === "leads" && !partitioned.includes(index));

/** The one thing to notice about a running sale. */
function newsOf(state) {
  const { alarm, charged_twice, curves, fault_spans, members, is_open } = state;
  if (!is_open) return { title: "The sale is over, and every order is being checked…" };
  if (charged_twice > 0) return { title: `${counted(charged_twice, "order has", "orders have")} been carried out more than once.`, tone: "violation" };
  if (curves?.worst) return { title: `The shop has sold more tickets${isOversellHidden(curves) ? " of one type" : ""} than exist.`, tone: "violation" };
  // The chart is drawn less often than the checks run, and an alarm would make no sense above a sale that has not begun.
  if (alarm && !(curves && soldBy(curves.shop) === 0)) return { title: alarm, tone: "violation" };
  const trouble = troubleOf(state);
  const { connected, needed } = majorityOf(state);
  if (trouble && connected < needed) {
    return { title: `${trouble}, so there is no majority.`, details: `A write needs ${needed} connected members, or two groups could sell the same ticket.`, tone: "unknown" };
  }
  if (trouble) {
    const sequel = hasConnectedLeader(state) ? "which is a majority" : "and have yet to elect a leader";
    return { title: `${trouble}.`, details: `${connected} of ${members.length} members are connected, ${sequel}.` };
  }
  const active = fault_spans.filter(({ until }) => until === null);
  if (active.some(({ kind }) => kind === "lose_responses")) return { title: "The network is losing some of etcd's responses." };
  const slow = active.filter(({ kind }) => kind === "latency").flatMap((span) => span.members);
  if (slow.length > 0) return { title: `The network to ${listed(slow)} is slow.` };
  if (!state.is_shop) return { title: "The clients are sending requests." };
  if (curves && soldBy(curves.shop) >= curves.shop.stock) return { title: "Every ticket is sold." };
  const pause = curves ? Math.floor(curves.until - (curves.shop.points.at(-1)?.[0] ?? curves.from)) : 0;
  if (pause >= PAUSE_SECONDS_MIN) return { title: `No ticket has been sold for ${pause} seconds.` };
  return { title: active.length > 0 ? `Something is wrong: ${legendOf(active)}.` : "The shop is selling tickets." };
}

function showExperiment(state, isRunning) {
  // The checks restart the members, which would look like more faults.
  byId("members").hidden = !isRunning;
  byId("controls").hidden = !state.lesson.is_open_ended;
  showCluster(state, PLAIN_STATES);
  showButtons(state);
  byId("heal").style.visibility = state.faults.some(({ in_force }) => in_force) ? "" : "hidden";
  byId("chart").hidden = !state.curves;
  if (state.curves) drawSale(state, isRunning);
}

/** The faults in a few words, such as "m1 killed; m2 cut off". */
function legendOf(spans) {
  const kinds = [...new Set(spans.map(({ kind }) => kind))];
  const inWords = (kind) => {
    if (kind === "lose_responses") return "responses get lost";
    if (kind === "replace") return "a member changes its release";
    const hit = new Set(spans.filter((span) => span.kind === kind).flatMap(({ members }) => members));
    return hit.size > 0 && EFFECTS[kind] ? `${listed([...hit].sort())} ${EFFECTS[kind]}` : kind.replaceAll("_", " ");
  };
  return kinds.map(inWords).join("; ");
}

/** The legend of the faults. If they differ, it is numbered, and `marks` has those numbers above their bands. */
function labelsOf(spans, x) {
  const groups = [];
  for (const span of spans.toSorted((one, other) => one.from - other.from)) {
    if (groups.length > 0 && span.from - groups.at(-1)[0].from < TOGETHER_SECONDS) groups.at(-1).push(span);
    else groups.push([span]);
  }
  const texts = [...new Set(groups.map(legendOf))];
  if (texts.length <= 1) return { legend: texts.map((text) => element("span", { class: "faults" }, text)), marks: [] };
  const latest = groups.map((group, index) => ({ group, number: `${index + 1}` })).slice(-LABELS_MAX);
  let left = -MARK_WIDTH;
  const marks = latest.map(({ group, number }, index) => {
    left = Math.min(Math.max(x(group[0].from), left + MARK_WIDTH), 100 - MARK_WIDTH * (latest.length - index));
    return element("b", { style: `left: ${left}%` }, number);
  });
  const entries = latest.map(({ group, number }) => element("span", {}, element("b", {}, number), ` ${legendOf(group)}`));
  return { legend: [element("span", { class: "numbered" }, ...entries)], marks: [element("div", { class: "marks" }, ...marks)] };
}

/** The whole shop, unless its unsold tickets would hide in the end that one type was oversold. */
function drawSale({ curves, fault_spans, outcome }, isRunning) {
  const isOfOneType = !isRunning && isOversellHidden(curves);
  const curve = isOfOneType ? curves.worst : curves.shop;
  const { stock, points } = curve;
  const sold = soldBy(curve);
  const peak = Math.max(1, ...points.map(([, level]) => level));
  const isStockDrawn = peak >= STOCK_DRAWN_SHARE * stock;
  const top = HEADROOM * (isStockDrawn ? Math.max(peak, stock) : peak);
  const elapsed = Math.max(curves.until, points.at(-1)?.[0] ?? 0) - curves.from;
  const seconds = Math.max(elapsed, isRunning ? CHART_SECONDS_MIN : 1);
  const x = (at) => (100 * Math.min(Math.max(at - curves.from, 0), elapsed)) / seconds;
  const y = (level) => 100 - (100 * level) / top;

  // The line stays level from one sale to the next.
  const corners = points.flatMap(([at, level], index) => [`${x(at)},${y(points[index - 1]?.[1] ?? 0)}`, `${x(at)},${y(level)}`]);
  const line = element("polyline", { points: ["0,100", ...corners, `${x(Infinity)},${y(sold)}`].join(" ") });
  const spans = fault_spans.filter(({ from }) => from < curves.from + elapsed);
  const bands = spans.map(({ from, until }) => element("rect", { x: x(from), y: 0, width: x(until ?? Infinity) - x(from), height: 100 }));
  const drawing = element("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": "Tickets sold over time" }, element("g", {}, ...bands), line);
  // The label stands on the side of the stock that the curve has left free.
  const place = sold > stock ? { class: "supply beneath", style: `top: ${y(stock)}%` } : { class: "supply", style: `bottom: ${100 - y(stock)}%` };
  const supply = isStockDrawn ? [element("div", place, counted(stock, "ticket exists", "tickets exist"))] : [];
  const step = roundStep(seconds / 5);
  const ticks = Array.from({ length: Math.floor((0.95 * seconds) / step) + 1 }, (_, index) => index * step);
  const times = ticks.map((at) => element("span", { style: `left: ${(100 * at) / seconds}%` }, `${at} s`));
  const what = `${sold === 1 ? "ticket" : "tickets"}${isOfOneType ? " of one type" : ""} sold`;
  const total = element("span", {}, element("b", {}, sold.toLocaleString("en")), ` ${what}`);
  // Until the outcome is known, the last sales may be missing.
  total.style.visibility = isRunning || outcome ? "" : "hidden";
  const { legend, marks } = labelsOf(spans, x);
  byId("chart").className = sold > stock ? "oversold" : "";
  byId("chart").replaceChildren(element("figcaption", {}, total, ...legend), ...marks, element("div", { class: "canvas" }, drawing, ...supply), element("div", { class: "times" }, ...times));
}

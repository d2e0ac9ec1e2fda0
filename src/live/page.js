// Shows the run as it is, a few times a second. What comes from the run is set as text and never as markup, except for the chart of the sale,
// which the server has drawn and escaped.
"use strict";

// The plot within the picture of the load.
const PLOT = { left: 62, right: 622, top: 12, bottom: 128 };
// The chart starts with room for this many seconds, and its bars narrow as the run goes on.
const SECONDS_MIN = 10;

/** Says whether enough members can reach each other, and why that matters. */
function showMajority(picture) {
  const { members, is_open, is_shop } = picture;
  const { connected, needed } = majorityOf(picture);
  const danger = is_shop ? "sell the same ticket" : "accept conflicting writes";
  const text =
    connected >= needed
      ? `${connected} of ${members.length} members are connected. A write needs a majority of ${needed}.`
      : `No majority: a write needs ${needed} connected members. With fewer, two separate groups could ${danger}.`;
  byId("majority").textContent = is_open && members.length > 1 ? text : "";
  byId("majority").className = connected >= needed ? "" : "lacking";
}

function showLoad({ load, orders, is_shop, charged_twice }) {
  byId("twice").hidden = charged_twice === 0;
  byId("twice").lastElementChild.textContent = charged_twice.toLocaleString("en");
  const last = load.at(-1) ?? { answered: 0, tail: 0 };
  const answered = load.reduce((sum, second) => sum + second.answered, 0);
  byId("sold-name").textContent = is_shop ? "Orders sold" : "Succeeded, last minute";
  byId("sold").textContent = (is_shop ? orders.sold : answered).toLocaleString("en");
  byId("rate").textContent = last.answered.toLocaleString("en");
  byId("tail").textContent = last.answered === 0 ? "–" : last.tail < 1000 ? `${Math.round(last.tail)} ms` : `${(last.tail / 1000).toFixed(1)} s`;
  drawLoad(load);
}

/** A bar for each second, with operations per second on the vertical axis and the time of the run on the horizontal one. */
function drawLoad(load) {
  const most = Math.max(1, ...load.map((second) => second.answered + second.failed));
  const step = roundStep(most / 4);
  const steps = Math.ceil(most / step);
  const y = (value) => PLOT.bottom - ((PLOT.bottom - PLOT.top) * value) / (steps * step);
  const levels = Array.from({ length: steps + 1 }, (_, index) => index * step).flatMap((value) => [
    element("line", { x1: PLOT.left, x2: PLOT.right, y1: y(value), y2: y(value) }),
    element("text", { class: "rate", x: PLOT.left - 6, y: y(value) + 5 }, value.toLocaleString("en")),
  ]);
  const seconds = Math.max(SECONDS_MIN, load.length);
  const width = (PLOT.right - PLOT.left) / seconds;
  const bars = load.flatMap(({ at, answered, failed }, index) => {
    const x = PLOT.left + index * width;
    const bar = (kind, from, to) => element("rect", { class: kind, x, y: y(to), width: width * 0.85, height: y(from) - y(to) });
    const label = at % roundStep(seconds / 7) === 0 ? [element("text", { class: "time", x, y: PLOT.bottom + 19 }, `${at} s`)] : [];
    return [bar("answered", 0, answered), bar("failed", answered, answered + failed), ...label];
  });
  byId("load").replaceChildren(...levels, ...bars);
}

/** The chart needs the oversell check, which doesn't run after a restore or if it is waived. Bars then show the buyers' own counts. */
function showTickets({ sale, tickets }) {
  byId("chart").innerHTML = sale ?? "";
  const rows = (sale ? [] : tickets).flatMap(({ name, sold, total }) => {
    const isOversold = sold > total;
    const text = isOversold ? `${sold} sold of ${total}!` : `${sold} of ${total}`;
    // With these limits the bar is red.
    const limits = isOversold ? { low: 1, high: 2, optimum: 0 } : {};
    const bar = element("meter", { min: 0, max: total, value: sold, ...limits, "aria-label": name });
    return [element("span", {}, name), bar, element("span", { class: isOversold ? "oversold" : "in-stock" }, text)];
  });
  byId("tickets").replaceChildren(...rows);
}

function showFaults({ faults, news }) {
  const fault = ({ name, in_force, left, at_sold }) => {
    if (at_sold && !in_force) return element("li", { class: "due" }, `${name} will start at ${at_sold} of the sale`);
    const [countdown, overdue] = in_force ? ["will be healed", "is over, and the cluster is recovering"] : ["will start", "is about to start"];
    const text = `${name} ${left > 0 ? `${countdown} in ${Math.ceil(left)} s` : overdue}`;
    return element("li", { class: in_force ? "in-force" : "due" }, text);
  };
  byId("faults").replaceChildren(...faults.map(fault));
  byId("news").replaceChildren(...news.map(({ at, text }) => element("li", {}, `${at.toFixed(1)} s  ${text}`)));
}

/** The verdict; before there is one, the first violation that was found. */
function showBanner({ verdict, alarm }) {
  const banner = byId("banner");
  const [word, text] = verdict ?? ["violation", alarm ?? ""];
  banner.hidden = !verdict && !alarm;
  const tones = { pass: "pass", violation: "violation" };
  banner.className = `verdict ${tones[word] ?? "unknown"}${verdict ? "" : " found"}`;
  banner.querySelector("strong").textContent = word;
  banner.querySelector("span").textContent = text;
}

async function update() {
  const { ok, text } = await request("picture");
  if (!ok) throw new Error(text);
  const { picture: drawn, ...state } = JSON.parse(text);
  const picture = { ...drawn, ...state };
  if (picture.is_over) {
    location.replace(at("report.html"));
    return;
  }
  byId("title").textContent = picture.title;
  byId("description").textContent = picture.description;
  byId("activity").textContent = picture.activity && `${picture.activity} · ${Math.floor(picture.at)} s`;
  showBanner(picture);
  showCluster(picture);
  showMajority(picture);
  showButtons(picture);
  showLoad(picture);
  showTickets(picture);
  showFaults(picture);
  setTimeout(refresh, INTERVAL);
}

/** The page stays as it is while ticketcd doesn't respond, and goes on when it does again. */
function refresh() {
  update().catch((error) => {
    byId("activity").textContent = `no connection to ticketcd: ${error.message}`;
    for (const button of document.querySelectorAll("main button")) button.disabled = true;
    setTimeout(refresh, RETRY);
  });
}

byId("heal").onclick = () => ask("heal");
refresh();

// Shows the run as it is, a few times a second. What comes from the run is set as text and never as markup, except for the chart of the sale,
// which the server has drawn and escaped.
"use strict";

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
  const answered = load.slice(-60).reduce((sum, second) => sum + second.answered, 0);
  byId("sold-name").textContent = is_shop ? "Orders sold" : "Succeeded, last minute";
  byId("sold").textContent = (is_shop ? orders.sold : answered).toLocaleString("en");
  byId("rate").textContent = last.answered.toLocaleString("en");
  byId("tail").textContent = last.answered === 0 ? "–" : last.tail < 1000 ? `${Math.round(last.tail)} ms` : `${(last.tail / 1000).toFixed(1)} s`;
}

/** The time axis of the sale's chart with its labels and faults, or one for the load alone if there is no such chart. */
function timeAxis({ load, sale_seconds, fault_spans, at }) {
  const start = sale_seconds?.[0] ?? load[0]?.at ?? 0;
  const length = sale_seconds ? sale_seconds[1] - start || 1 : Math.max(SECONDS_MIN, load.length);
  const x = (seconds) => 100 * Math.min(Math.max((seconds - start) / length, 0), 1);
  if (sale_seconds) {
    const copies = (selector) => [...byId("sale").querySelectorAll(selector)].map((part) => part.cloneNode(true));
    return { x, labels: copies(".axis span"), bands: copies(".plot .band") };
  }
  const step = roundStep(length / 6);
  const first = Math.ceil(start / step) * step;
  const ticks = Array.from({ length: Math.floor((start + length - first) / step) + 1 }, (_, index) => first + index * step);
  const band = ({ from, until }) => element("div", { class: "span band", style: `left: ${x(from)}%; width: ${x(until ?? at) - x(from)}%` });
  const labels = ticks.map((tick) => element("span", { style: `left: ${x(tick)}%` }, `${tick} s`));
  return { x, labels, bands: fault_spans.filter(({ until }) => (until ?? at) > start).map(band) };
}

/** A bar for each second, right below the same second in the chart of the sale. */
function drawLoad(picture) {
  const { x, labels, bands } = timeAxis(picture);
  const shown = picture.load.filter(({ at }) => x(at + 1) > x(at));
  const most = Math.max(1, ...shown.map((second) => second.answered + second.failed));
  const step = roundStep(most / 3);
  const steps = Math.ceil(most / step);
  const y = (value) => 100 - (100 * value) / (steps * step);
  const level = (_, index) => element("span", { class: "level rate", style: `top: ${y(index * step)}%` }, (index * step).toLocaleString("en"));
  const bars = shown.flatMap(({ at, answered, failed }) => {
    const bar = (kind, from, to) => element("rect", { class: kind, x: x(at), y: y(to), width: 0.9 * (x(at + 1) - x(at)), height: y(from) - y(to) });
    return [bar("answered", 0, answered), bar("failed", answered, answered + failed)];
  });
  const attributes = { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", "aria-label": "Operations that succeeded and failed in each second" };
  const figure = byId("load");
  // The labels beside the sale's plot decide where both plots end.
  figure.style.setProperty("--digits", byId("sale")?.style.getPropertyValue("--digits") ?? "");
  figure.querySelector(".plot").replaceChildren(...bands, ...Array.from({ length: steps + 1 }, level), element("svg", attributes, ...bars));
  figure.querySelector(".axis").replaceChildren(...labels);
  figure.querySelector(".axis").classList.toggle("dense", labels.length > 5);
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

function showLost(text) {
  byId("lost").textContent = text;
  byId("lost").hidden = false;
  byId("activity").textContent = "";
  for (const button of document.querySelectorAll("main button")) button.disabled = true;
}

/** ticketcd exits once it has handed over the report, so the browser shows its own copy. */
async function showReport() {
  // Waiting afterwards could be in vain, because the keeper itself comes from ticketcd.
  await hasKeeper;
  const report = await download("report.html");
  if (!report) return showLost("The run is over, but it has no report. The terminal says why.");
  location.replace((await keep({ "": report })) ?? URL.createObjectURL(await report.blob()));
}

let reportFile = null;

async function update() {
  const picture = await fetchState();
  reportFile = picture.report_file;
  if (picture.is_over) return showReport();
  byId("lost").hidden = true;
  byId("title").textContent = picture.title;
  byId("description").textContent = picture.description;
  byId("activity").textContent = picture.activity && `${picture.activity} · ${Math.floor(picture.at)} s`;
  dropStaleRefusal(picture);
  showBanner(picture);
  showCluster(picture);
  showMajority(picture);
  showButtons(picture);
  showLoad(picture);
  showTickets(picture);
  drawLoad(picture);
  showFaults(picture);
  setTimeout(refresh, INTERVAL);
}

/** The page fades while ticketcd doesn't respond, and goes on when it does again. */
function refresh() {
  update().catch((error) => {
    showLost(lostConnectionText(error, reportFile));
    setTimeout(refresh, RETRY);
  });
}

onSingleClick(byId("heal"), () => ask("heal"));
refresh();

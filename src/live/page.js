// Shows the run as it is, a few times a second. What comes from the run is set as text and never as markup, except for the chart of the sale,
// which the server has drawn and escaped.
"use strict";

const INTERVAL = 400;
// A request without a response is given up after this long, and the picture is asked for again.
const TIMEOUT = 5000;
const RETRY = 1000;
// How long what a button breaks stays broken, unless it is healed before.
const BROKEN_FOR = "10s";
const STATES = {
  leads: "leader",
  follows: "follower",
  partitioned: "partitioned",
  down: "down",
  unresponsive: "no response",
  stopped: "stopped",
  starting: "starting",
};
// The plot within the picture of the load.
const PLOT = { left: 62, right: 622, top: 12, bottom: 128 };
// The chart starts with room for this many seconds, and its bars narrow as the run goes on.
const SECONDS_MIN = 10;
const BUTTONS = {
  Kill: (target) => ({ kill: { target, restart_after: BROKEN_FOR } }),
  Pause: (target) => ({ pause: { target, for: BROKEN_FOR } }),
  "Cut off": (target) => ({ partition: { isolate: target, for: BROKEN_FOR } }),
};

// The token is taken out of the address bar, where a class could read it off the projector.
// A reload finds it in the history entry, even if the browser blocks its storage.
const token = new URLSearchParams(location.search).get("token") ?? history.state?.token ?? withStorage((storage) => storage.getItem("token"));
if (token) withStorage((storage) => storage.setItem("token", token));
history.replaceState({ token }, "", location.pathname);
const viewer = Math.random().toString(36).slice(2);
const at = (path) => `${path}?viewer=${viewer}${token ? `&token=${token}` : ""}`;
const byId = (id) => document.getElementById(id);

/** Null if the browser blocks its storage or has none. */
function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

/** Sends a request, and reads the whole response within the timeout. */
async function request(path, options = {}) {
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(new Error("no response")), TIMEOUT);
  try {
    const response = await fetch(at(path), { ...options, signal: controller.signal });
    return { ok: response.ok, text: await response.text() };
  } finally {
    clearTimeout(timer);
  }
}

/** An element with attributes and content, in SVG where it belongs there. */
function element(name, attributes, ...content) {
  const isDrawn = ["g", "circle", "line", "rect", "text"].includes(name);
  const made = isDrawn ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  made.append(...content);
  return made;
}

async function ask(path, body) {
  try {
    const { ok, text } = await request(path, { method: "POST", headers: { "x-ticketcd": "page" }, body });
    byId("refused").textContent = ok ? "" : `Not done: ${text}.`;
  } catch {
    byId("refused").textContent = "ticketcd did not respond. If nothing happens, click again.";
  }
}

/** Members in a circle, the first on top. */
function place(index, count) {
  const angle = (2 * Math.PI * index) / count - Math.PI / 2;
  return count === 1 ? [230, 150] : [230 + 160 * Math.cos(angle), 184 + 118 * Math.sin(angle)];
}

function showCluster({ members, disturbed, partitioned, is_lesson, activity }) {
  const places = members.map((_, index) => place(index, members.length));
  const isDisturbed = (one, other) => disturbed.some(([from, to]) => from === one && to === other);
  const links = places.flatMap(([x1, y1], one) =>
    places.slice(one + 1).map(([x2, y2], offset) => {
      const kind = isDisturbed(one, one + 1 + offset) ? "disturbed" : "whole";
      return element("line", { x1, y1, x2, y2, class: kind });
    }),
  );
  const drawn = members.map((reported, index) => {
    // A member that is cut off may go on reporting its old role.
    const state = partitioned.includes(index) && reported !== "down" ? "partitioned" : reported;
    const [x, y] = places[index];
    const name = element("text", { x, y: y + 2 }, `m${index + 1}`);
    return element("g", { class: state }, element("circle", { cx: x, cy: y, r: 62 }), name, element("text", { x, y: y + 27, class: "state" }, STATES[state]));
  });
  const waiting = is_lesson && !activity ? "Vote now. Enter in the terminal starts the run." : "The cluster is starting";
  const nothing = members.length === 0 ? [element("text", { x: 230, y: 170, class: "state" }, waiting)] : [];
  byId("cluster").replaceChildren(...links, ...drawn, ...nothing);
}

/** Says whether enough members can reach each other, and why that matters. */
function showMajority({ members, partitioned, is_open, is_shop }) {
  const connected = members.filter((state, index) => ["leads", "follows"].includes(state) && !partitioned.includes(index)).length;
  const needed = Math.floor(members.length / 2) + 1;
  const danger = is_shop ? "sell the same ticket" : "accept conflicting writes";
  const text =
    connected >= needed
      ? `${connected} of ${members.length} members are connected. A write needs a majority of ${needed}.`
      : `No majority: a write needs ${needed} connected members. With fewer, two separate groups could ${danger}.`;
  byId("majority").textContent = is_open && members.length > 1 ? text : "";
  byId("majority").className = connected >= needed ? "" : "lacking";
}

/** Buttons are made once for each number of members, so that none is replaced under the pointer. */
function showButtons({ members, is_open }) {
  const buttons = byId("buttons");
  if (buttons.childElementCount !== members.length * 4) {
    const row = (_, index) => {
      const target = `m${index + 1}`;
      const made = Object.entries(BUTTONS).map(([name, fault]) => {
        const button = element("button", { type: "button", id: `${name.toLowerCase().replace(" ", "-")}-${target}`, "aria-label": `${name} ${target}` }, name);
        button.onclick = () => ask("faults", JSON.stringify(fault(target)));
        return button;
      });
      return [element("strong", {}, target), ...made];
    };
    buttons.replaceChildren(...members.flatMap(row));
  }
  for (const button of document.querySelectorAll("main button")) button.disabled = !is_open;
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

/** The smallest of 1, 2 or 5 times a power of ten that is not below the wanted step. */
function roundStep(wanted) {
  const power = 10 ** Math.floor(Math.log10(Math.max(wanted, 1)));
  return [1, 2, 5, 10].map((factor) => factor * power).find((step) => step >= wanted);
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
  const tones = { pass: "pass", violation: "violation", answer: "pass" };
  banner.className = `verdict ${tones[word.split(" ")[0].toLowerCase()] ?? "unknown"}${verdict ? "" : " found"}`;
  banner.querySelector("strong").textContent = word;
  banner.querySelector("span").textContent = text;
}

/** A lesson ends with its answer, and the program with it: the report is kept here for who wants to see more. */
async function keepReport() {
  const report = await (await fetch(at("report.html"))).blob();
  byId("report").href = URL.createObjectURL(report);
  byId("report").hidden = false;
}

async function update() {
  const { ok, text } = await request("picture");
  if (!ok) throw new Error(text);
  const { picture: drawn, ...state } = JSON.parse(text);
  const picture = { ...drawn, ...state };
  if (picture.is_over && !picture.is_lesson) {
    location.replace(at("report.html"));
    return;
  }
  byId("title").textContent = picture.title;
  byId("description").textContent = picture.description;
  byId("activity").textContent = picture.is_over ? "The run is over" : picture.activity && `${picture.activity} · ${Math.floor(picture.at)} s`;
  document.body.classList.toggle("answered", picture.is_lesson && picture.verdict !== null);
  showBanner(picture);
  showCluster(picture);
  showMajority(picture);
  showButtons(picture);
  showLoad(picture);
  showTickets(picture);
  showFaults(picture);
  showClassroom(picture);
  showRace(picture);
  // Without the report, the page lacks only its link.
  if (picture.is_over) return keepReport().catch(() => {});
  if (picture.classroom) await showQrCode();
  setTimeout(refresh, INTERVAL);
}

/** The page stays as it is while ticketcd doesn't respond, and goes on when it does again. */
function refresh() {
  update().catch((error) => {
    byId("activity").textContent = `no connection to ticketcd: ${error.message}`;
    for (const button of document.querySelectorAll("main button, #classroom button")) button.disabled = true;
    setTimeout(refresh, RETRY);
  });
}

byId("heal").onclick = () => ask("heal");
connectLessonControls();
refresh();

// A student's page. The server keeps the phone's orders, so the page needs only its key to go on after the phone has slept.
// Names are set as text and never as markup.
"use strict";

// The pause between two requests for news, and after one that failed.
const PAUSE = 300;
const RETRY = 1000;
// A request can hang for a minute after a phone has slept or changed its access point, so the page gives up on it much sooner.
const TIMEOUT = 5000;
// How long the server may hold a request for news: WAIT_MAX in classroom/view.rs.
const WAIT_MAX = 5000;
// NAME_CHARACTERS_MAX in classroom/phone.rs.
const NAME_CHARACTERS_MAX = 16;
const OVER = "The lesson is over. Thank you for taking part! You can close this page.";
const UNREACHABLE = "The shop can't be reached. If the lesson is over, close this page. Trying again…";
const KEY = /^[a-z0-9]{32}$/;
const SIGNS = { free: "", taken: "–", waiting: "…", unknown: "?", sold: "✓", twice: "✖" };

const base = location.pathname;
const byId = (id) => document.getElementById(id);
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
// A browser may have no storage, and an app's built-in browser doesn't share its own, so the key is also in the address.
const storedKey = withStorage((storage) => storage.getItem(base));
let key = storedKey ?? location.hash.slice(1).match(KEY)?.[0];
let view = null;
// Why the last tap placed no order. It is shown until the next tap, order or stage.
let refusal = "";
// The seat whose order is on its way to the shop.
let ordering = null;
// Aborts the current request for news.
let polling = null;

/** Null if the browser blocks its storage or has none. */
function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}

function keepKey() {
  withStorage((storage) => storage.setItem(base, key));
  history.replaceState(null, "", `#${key}`);
}

/** Sends a request, and reads the whole response within the timeout. A request with a body is a POST. */
async function request(path, { body, timeout = TIMEOUT, controller = new AbortController() }) {
  const timer = setTimeout(() => controller.abort(), timeout);
  try {
    const response = await fetch(`${base}/${path}`, { method: body === undefined ? "GET" : "POST", body, signal: controller.signal });
    return { ok: response.ok, status: response.status, text: await response.text() };
  } finally {
    clearTimeout(timer);
  }
}

function stageText({ name, stage, round, seats_max }) {
  if (stage === "open") return `Round ${round.number}: tap up to ${seats_max} seats. The front row is the best!`;
  if (stage === "starting") return `Round ${round.number} is about to open. Get ready!`;
  if (stage === "over") return OVER;
  return round ? `Round ${round.number} is over. Look at the projector.` : `Welcome, ${name}. The sale opens when your teacher starts it.`;
}

/** What became of an order, and the tone to say it in. */
function answerTo({ seat, told, is_held, others }) {
  const rivals = others.length > 2 ? `${others.length} other people` : others.join(" and ");
  if (told === "sold") return rivals ? [`✖ Seat ${seat} is yours, but it was also sold to ${rivals}!`, "violation"] : [`✓ Seat ${seat} is yours.`, "pass"];
  if (told === "taken") return [`– Seat ${seat} ${rivals ? `went to ${rivals}` : "is taken"}. You were not charged.`, "soft"];
  if (told === "waiting") return [`… Buying seat ${seat}`, "unknown"];
  if (told === "unknown" && is_held) return [`✓ The shop's request failed, but etcd had carried it out: seat ${seat} is yours.`, rivals ? "violation" : "pass"];
  if (told === "unknown") return [`? The shop got no response for seat ${seat}, so it may or may not be yours.`, "unknown"];
  const sequel = rivals ? `It went to ${rivals}.` : view.stage === "open" ? "Try again." : "The seat is not yours.";
  return [`Your order for seat ${seat} failed, and you were not charged. ${sequel}`, "unknown"];
}

function say(text, tone) {
  byId("answer").textContent = text;
  byId("answer").className = tone;
}

function show(next) {
  // The response to a tap can overtake, or be overtaken by, the news.
  if (view && (next.version < view.version || (next.version === view.version && next.taps.length < view.taps.length))) return;
  if (next.stage !== view?.stage || next.taps.length !== view.taps.length) refusal = "";
  view = next;
  const hall = byId("hall");
  // The buttons are made once, so that none is replaced under a finger.
  while (hall.childElementCount < view.owners.length) {
    const seat = hall.childElementCount + 1;
    hall.append(Object.assign(document.createElement("button"), { id: `seat-${seat}`, onclick: () => buy(seat) }));
  }
  const ordered = view.taps.filter(({ told }) => ["sold", "waiting", "unknown"].includes(told));
  const mine = ordered.map(({ seat, told, is_held }) => ({ seat, told: told === "unknown" && is_held ? "sold" : told }));
  view.owners.forEach((owners, index) => {
    const told = mine.find(({ seat }) => seat === index + 1)?.told;
    const state = owners > 1 ? "twice" : (told ?? (owners > 0 ? "taken" : "free"));
    const label = `Seat ${index + 1}, ${{ sold: "yours", twice: "sold more than once" }[state] ?? state}`;
    Object.assign(hall.children[index], { className: state, textContent: `${index + 1}\n${SIGNS[state]}`, ariaLabel: label });
    hall.children[index].disabled = view.stage !== "open" || state !== "free";
  });
  const sold = mine.filter(({ told }) => told === "sold").map(({ seat }) => seat).sort((one, other) => one - other);
  byId("mine").textContent = sold.length > 0 ? `Your ${sold.length === 1 ? "seat" : "seats"}: ${sold.join(", ")}` : "";
  byId("who").textContent = view.name;
  byId("stage").textContent = stageText(view);
  say(...(refusal ? [refusal, "unknown"] : view.taps.length > 0 ? answerTo(view.taps[view.taps.length - 1]) : ["", ""]));
  byId("other-student").textContent = `Not ${view.name}? Join under your own name.`;
  // Before the first sale and after the lesson, there is nothing to tap or to look at.
  const isOver = view.stage === "over";
  const hasHall = Boolean(view.round) && view.stage !== "starting" && !isOver;
  document.querySelector("main").hidden = !hasHall;
  document.body.classList.toggle("idle", !hasHall);
  byId("answer").hidden = !hasHall;
  if (isOver) byId("other-student").hidden = true;
}

async function buy(seat) {
  // A double tap is one order.
  if (ordering === seat) return;
  ordering = seat;
  const orders = view.taps.length;
  refusal = "";
  if (!view.taps.some(({ told }) => told === "waiting")) say(`… Buying seat ${seat}`, "unknown");
  try {
    const { ok, status, text } = await request(`buy?phone=${key}`, { body: seat });
    if (status === 429) setTimeout(withdraw, RETRY, text);
    // A refusal must not hide the answer that the student is waiting for.
    if (!ok && !view.taps.some(({ told }) => told === "waiting")) refusal = text;
    show(ok ? JSON.parse(text) : view);
  } catch {
    // The news may have shown the order meanwhile.
    if (view.taps.length !== orders) return;
    refusal = "The connection failed. Your order may not have reached the shop.";
    show(view);
    askAgain();
  } finally {
    if (ordering === seat) ordering = null;
  }
}

/** Removes a refusal that is no longer true. */
function withdraw(text) {
  if (refusal !== text) return;
  refusal = "";
  show(view);
}

/** Gives up on the current request for news, whose connection may be dead. */
function askAgain() {
  polling?.abort();
}

/** Asks for news until the lesson is over, or until the server no longer knows this phone. */
async function follow() {
  byId("join").hidden = true;
  byId("stage").textContent = "Connecting to the shop…";
  // After a failure, the server is asked to respond at once, which shows whether the connection works again.
  let failures = 0;
  while (view?.stage !== "over") {
    const mayWait = view && failures === 0;
    polling = new AbortController();
    try {
      const path = `hall?phone=${key}${mayWait ? `&seen=${view.version}` : ""}`;
      const { ok, status, text } = await request(path, { timeout: TIMEOUT + (mayWait ? WAIT_MAX : 0), controller: polling });
      if (status === 401) return showForm();
      if (status === 404) return void (byId("stage").textContent = "This link has expired. Scan the QR code again.");
      if (ok) show(JSON.parse(text));
      failures = 0;
      await sleep(ok ? PAUSE : RETRY);
    } catch {
      if (++failures === 1) continue;
      byId("stage").textContent = UNREACHABLE;
      await sleep(RETRY);
    }
  }
}

function showForm() {
  // The phone chooses its key, so that it can repeat a request to join whose response was lost.
  key = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
  byId("join").hidden = false;
  byId("answer").hidden = false;
  byId("other-student").hidden = true;
  byId("stage").textContent = "";
  awaitEnd();
}

/** Tells a student who has not joined that the lesson is over. */
async function awaitEnd() {
  while (!byId("join").hidden) {
    const response = await request("over", { timeout: TIMEOUT + WAIT_MAX }).catch(() => null);
    if (byId("join").hidden) return;
    if (response?.text === "true") {
      byId("join").hidden = true;
      byId("answer").hidden = true;
      byId("stage").textContent = OVER;
      document.body.classList.add("idle");
      return;
    }
    byId("stage").textContent = response?.ok ? "" : UNREACHABLE;
    if (!response?.ok) await sleep(RETRY);
  }
}

/** Says so if the name is too long, and otherwise removes what was said about an earlier name. */
function checkName() {
  const { length } = [...byId("name").value.normalize().trim().replace(/\s+/g, " ")];
  const fits = length <= NAME_CHARACTERS_MAX;
  say(fits ? "" : `This name has ${length} characters, but a seat has room for ${NAME_CHARACTERS_MAX}.`, fits ? "" : "unknown");
  return fits;
}

byId("limit").textContent = `(up to ${NAME_CHARACTERS_MAX} characters)`;
byId("name").oninput = checkName;

byId("join").onsubmit = async (event) => {
  event.preventDefault();
  if (!checkName()) return;
  const button = byId("join").querySelector("button");
  button.disabled = true;
  keepKey();
  try {
    const { ok, text } = await request(`join?phone=${key}`, { body: byId("name").value });
    say(ok ? "" : text, ok ? "" : "unknown");
    if (ok) follow();
  } catch {
    say("There is no connection to the shop. Try again.", "unknown");
  }
  button.disabled = false;
};

document.addEventListener("visibilitychange", askAgain);
addEventListener("online", askAgain);

// A key that is only in the address may have come with a link from a neighbour.
Object.assign(byId("other-student"), { href: base, hidden: Boolean(storedKey) });
if (storedKey) keepKey();
if (key) follow();
else showForm();

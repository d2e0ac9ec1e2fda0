// A student's page. The server keeps the phone's orders, so the page needs only its key to go on after the phone has slept.
// Names are set as text and never as markup.
"use strict";

// The pause between two requests for news, and after one that failed.
const PAUSE = 300;
const RETRY = 1000;
const SIGNS = { free: "", taken: "–", waiting: "…", unknown: "?", sold: "✓", twice: "✖" };

const base = location.pathname;
const byId = (id) => document.getElementById(id);
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));
let key = localStorage.getItem(base);
let view = null;
// Why the last tap was refused. It is shown until the next tap or stage.
let refusal = "";

function stageText({ name, stage, round, seats_max }) {
  if (stage === "open") return `Round ${round.number}: tap up to ${seats_max} seats. The front row is the best!`;
  if (stage === "starting") return `Round ${round.number} is about to open. Get ready!`;
  if (stage === "over") return "The lesson's sales are over. Look at the projector.";
  return round ? `Round ${round.number} is over. Look at the projector.` : `Welcome, ${name}. The sale opens when your teacher starts it.`;
}

/** What became of an order, and the tone to say it in. */
function answerTo({ seat, told, others }) {
  const rivals = others.length > 2 ? `${others.length} other people` : others.join(" and ");
  if (told === "sold") return rivals ? [`✖ Seat ${seat} is yours, but it was also sold to ${rivals}!`, "violation"] : [`✓ Seat ${seat} is yours.`, "pass"];
  if (told === "taken") return [`– Seat ${seat} ${rivals ? `went to ${rivals}` : "is taken"}. You were not charged.`, "soft"];
  if (told === "waiting") return [`… Buying seat ${seat}`, "unknown"];
  if (told === "unknown") return [`? The shop got no response for seat ${seat}, so it may or may not be yours.`, "unknown"];
  return [`Your order for seat ${seat} failed, and you were not charged. ${rivals ? `It went to ${rivals}.` : "Try again."}`, "unknown"];
}

function say(text, tone) {
  byId("answer").textContent = text;
  byId("answer").className = tone;
}

function show(next) {
  // The response to a tap can overtake, or be overtaken by, the news.
  if (view && (next.version < view.version || (next.version === view.version && next.taps.length < view.taps.length))) return;
  if (next.stage !== view?.stage) refusal = "";
  view = next;
  const hall = byId("hall");
  // The buttons are made once, so that none is replaced under a finger.
  while (hall.childElementCount < view.owners.length) {
    const seat = hall.childElementCount + 1;
    hall.append(Object.assign(document.createElement("button"), { id: `seat-${seat}`, onclick: () => buy(seat) }));
  }
  const mine = view.taps.filter(({ told }) => ["sold", "waiting", "unknown"].includes(told));
  view.owners.forEach((owners, index) => {
    const told = mine.find(({ seat }) => seat === index + 1)?.told;
    const state = owners > 1 ? "twice" : (told ?? (owners > 0 ? "taken" : "free"));
    const label = `Seat ${index + 1}, ${{ sold: "yours", twice: "sold twice" }[state] ?? state}`;
    Object.assign(hall.children[index], { className: state, textContent: `${index + 1}\n${SIGNS[state]}`, ariaLabel: label });
    hall.children[index].disabled = view.stage !== "open" || state !== "free";
  });
  const sold = mine.filter(({ told }) => told === "sold").map(({ seat }) => seat);
  byId("mine").textContent = sold.length > 0 ? `Your ${sold.length === 1 ? "seat" : "seats"}: ${sold.join(", ")}` : "";
  byId("stage").textContent = stageText(view);
  say(...(refusal ? [refusal, "unknown"] : view.taps.length > 0 ? answerTo(view.taps[view.taps.length - 1]) : ["", ""]));
  document.querySelector("main").hidden = false;
}

async function buy(seat) {
  try {
    const response = await fetch(`${base}/buy?phone=${key}`, { method: "POST", body: seat });
    refusal = response.ok ? "" : await response.text();
    show(response.ok ? await response.json() : view);
    // Otherwise it would hide the answer that the student is waiting for.
    if (view.taps.some(({ told }) => told === "waiting")) refusal = "";
  } catch {
    say("The connection failed. Your order may not have reached the shop.", "unknown");
  }
}

/** Asks for news until the lesson is over, or until the server no longer knows this phone. */
async function follow() {
  byId("join").hidden = true;
  while (view?.stage !== "over") {
    try {
      const response = await fetch(`${base}/hall?phone=${key}${view ? `&seen=${view.version}` : ""}`);
      if (response.status === 401) return void (byId("join").hidden = false);
      if (response.status === 404) return void (byId("stage").textContent = "This link has expired. Scan the QR code again.");
      if (response.ok) show(await response.json());
      await sleep(response.ok ? PAUSE : RETRY);
    } catch {
      byId("stage").textContent = "There is no connection to the shop. Trying again…";
      if (view) view.version = 0;
      await sleep(RETRY);
    }
  }
}

byId("join").onsubmit = async (event) => {
  event.preventDefault();
  try {
    const response = await fetch(`${base}/join`, { method: "POST", body: byId("name").value });
    if (!response.ok) return say(await response.text(), "unknown");
    key = await response.text();
    localStorage.setItem(base, key);
    follow();
  } catch {
    say("There is no connection to the shop. Try again.", "unknown");
  }
};

if (key) follow();
else byId("join").hidden = false;

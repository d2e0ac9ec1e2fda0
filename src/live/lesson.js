// The parts of the projector's page that only a lesson has: the hall in which a class buys, and the race that the teacher steps through.
// Names come from the students' phones, so they are set as text and never as markup.
"use strict";

const STAGES = {
  starting: "The cluster is starting. Get ready!",
  open: "The sale is open.",
  checking: "The sale is over, and its history is being checked.",
};
// A seat has room for this many names.
const NAMES_MAX = 2;

// The race on display, and how many of its steps are revealed. With none, the page shows the sale.
let race = null;
let revealed = 0;
let shownStage = null;

function showClassroom({ classroom, title, description, members, is_open, is_answer }) {
  byId("classroom").hidden = !classroom;
  document.body.classList.toggle("in-class", Boolean(classroom));
  if (!classroom) return;
  const { stage, round, next, remark, explanation, students, seats, refusals } = classroom.room;
  // What went wrong with a button no longer matters once the lesson has moved on.
  if (stage !== shownStage) byId("refused").textContent = "";
  shownStage = stage;
  byId("link").textContent = classroom.link.replace("http://", "");
  byId("students").textContent = `${students} ${students === 1 ? "phone has" : "phones have"} joined`;
  // When the banner has the lesson's answer, the question returns.
  byId("title").textContent = round && !is_answer ? `Round ${round.number}: ${round.introduction}` : title;
  byId("description").textContent = round ? "" : description;
  // The answer stands only above a hall that shows it. If no round has, the last round's verdict takes the hall's place.
  const isShared = seats.some((names) => names.length > 1);
  const isAnswerAlone = is_answer && stage === "over" && !isShared;
  byId("classroom").hidden = isAnswerAlone;
  if (is_answer && isShared) byId("banner").className = "verdict violation";
  const { verdict } = classroom;
  const summary = isAnswerAlone && verdict ? `Round ${round.number}: ${verdict[0].toUpperCase()}. ${verdict[1]}` : refusalsText(refusals) + explanation;
  const upcoming = next && round ? `Next: ${next.introduction}` : "";
  const usual = stage === "over" ? summary : (STAGES[stage] ?? upcoming);
  const alert = remark || (stage === "open" ? trouble(members) : "");
  byId("activity").replaceChildren(alert ? element("strong", {}, alert) : usual);
  Object.assign(byId("start"), { hidden: !next, disabled: false });
  byId("start").textContent = next ? `${next.number === round?.number ? "Repeat" : "Start"} round ${next.number}` : "";
  for (const id of ["kill-leader", "end"]) byId(id).hidden = !["starting", "open"].includes(stage);
  byId("end").disabled = stage !== "open";
  byId("kill-leader").disabled = !is_open || !members.includes("leads") || members.includes("down");
  const states = members.map((state, index) => `m${index + 1} ${STATES[state]}`).join(" · ");
  byId("members").textContent = byId("refused").textContent || (stage === "open" ? states : "");
  byId("hall").replaceChildren(...seats.map((names, index) => seatInHall(names, index, refusals[index + 1])));
}

function refusalsText(refusals) {
  const count = Object.values(refusals).reduce((sum, more) => sum + more, 0);
  if (count === 0) return "";
  return count === 1 ? "1 order was refused, because its seat was taken. " : `${count.toLocaleString("en")} orders were refused, because their seats were taken. `;
}

/** The page fetches the image itself, so that it can ask again if the response is lost. */
async function showQrCode() {
  if (byId("qr").src) return;
  const { ok, text } = await request("qr.svg");
  if (ok) byId("qr").src = `data:image/svg+xml,${encodeURIComponent(text)}`;
}

/** What the class should know about a member that is down. */
function trouble(members) {
  const [down, leader] = ["down", "leads"].map((state) => members.indexOf(state) + 1);
  if (!down) return "";
  return leader ? `m${down} is down, but m${leader} leads and the sale goes on.` : `m${down} is down. Orders must wait for a new leader.`;
}

function seatInHall(names, index, refusals) {
  const state = ["free", "sold"][names.length] ?? "twice";
  const label = state === "twice" ? `${index + 1} ✖ sold ${names.length}×` : `${index + 1}${refusals ? ` · ${refusals} refused` : ""}`;
  const fitting = names.length > NAMES_MAX ? [...names.slice(0, NAMES_MAX - 1), `+ ${names.length - NAMES_MAX + 1} others`] : names;
  const shown = fitting.map((name) => element("bdi", {}, name));
  return element("li", { class: state, title: names.join(", ") }, element("small", {}, label), ...shown);
}

function showRace(picture) {
  if (JSON.stringify(picture.race) === JSON.stringify(race)) return;
  race = picture.race;
  reveal(0);
}

/** Shows the first steps of the race, in a column for each actor and one for etcd. After the last step, the sale returns. */
function reveal(count) {
  const steps = race?.steps ?? [];
  revealed = count > steps.length ? 0 : Math.max(count, 0);
  byId("stepper").hidden = steps.length === 0;
  byId("race").hidden = revealed === 0;
  document.body.classList.toggle("racing", revealed > 0);
  byId("back").disabled = revealed === 0;
  const isLast = revealed > 0 && revealed === steps.length;
  const progress = `Step ${revealed} of ${steps.length}${isLast ? ". Press → to return to the sale." : ""}`;
  byId("step").textContent = revealed === 0 ? "Press → to see how it happened, step by step." : progress;
  // The race hides the hall and its buttons, but the teacher can go straight on from the last step.
  if (isLast) byId("stepper").append(byId("start"));
  else byId("kill-leader").before(byId("start"));
  if (revealed === 0) return;
  const actors = [...new Set(steps.map(({ actor }) => actor))];
  const { subject } = race;
  const headings = [...actors, ...(subject ? [subject] : [])].map((name) => element("th", { scope: "col" }, element("bdi", {}, name)));
  const row = ({ actor, action, belief, held, remark }, index) => {
    const believed = belief === null ? [] : [element("small", {}, belief)];
    const wrong = remark ? [element("strong", {}, ` ✖ ${remark}`)] : [];
    const cells = actors.map((name) => element("td", {}, ...(name === actor ? [action, ...believed] : [])));
    const state = subject ? [element("td", { class: "held" }, element("bdi", {}, held ?? ""), ...wrong)] : [];
    return element("tr", { class: index < revealed - 1 ? "past" : index === revealed - 1 ? "current" : "future" }, ...cells, ...state);
  };
  byId("race").firstElementChild.textContent = race.caption;
  byId("race").lastElementChild.replaceChildren(element("tr", {}, ...headings), ...steps.map(row));
}

function connectLessonControls() {
  byId("start").onclick = () => ask("round/start");
  byId("end").onclick = () => ask("round/end");
  byId("kill-leader").onclick = () => ask("faults", JSON.stringify(BUTTONS.Kill("leader")));
  byId("back").onclick = () => reveal(revealed - 1);
  byId("forward").onclick = () => reveal(revealed + 1);
  // A presenter's remote control sends Page Up and Page Down.
  const moves = { ArrowLeft: -1, PageUp: -1, ArrowRight: 1, PageDown: 1, Escape: -Infinity };
  addEventListener("keydown", (event) => {
    if (!race || !moves[event.key]) return;
    event.preventDefault();
    reveal(revealed + moves[event.key]);
  });
}

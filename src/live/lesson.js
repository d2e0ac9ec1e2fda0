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

function showClassroom({ classroom, title, description, members, is_open, verdict }) {
  byId("classroom").hidden = !classroom;
  document.body.classList.toggle("in-class", Boolean(classroom));
  if (!classroom) return;
  const { stage, round, next, remark, students, seats, refusals } = classroom.room;
  if (!byId("qr").src) byId("qr").src = at("qr.svg");
  byId("link").textContent = classroom.link.replace("http://", "");
  byId("students").textContent = `${students} ${students === 1 ? "phone has" : "phones have"} joined`;
  // In the end the banner has the lesson's answer, so the question returns, and the last round's verdict goes below it.
  const isAnswered = stage === "over" && classroom.verdict && verdict[0] !== classroom.verdict[0];
  byId("title").textContent = round && !isAnswered ? `Round ${round.number}: ${round.introduction}` : title;
  byId("description").textContent = round ? "" : description;
  const upcoming = next && round ? `Next: ${next.introduction}` : "";
  const usual = isAnswered ? `Round ${round.number}: ${classroom.verdict[0].toUpperCase()}. ${classroom.verdict[1]}` : (STAGES[stage] ?? upcoming);
  const alert = remark || (stage === "open" ? trouble(members) : "");
  byId("activity").replaceChildren(alert ? element("strong", {}, alert) : usual);
  byId("start").hidden = !next;
  byId("start").textContent = next ? `${next.number === round?.number ? "Repeat" : "Start"} round ${next.number}` : "";
  for (const id of ["kill-leader", "end"]) byId(id).hidden = !["starting", "open"].includes(stage);
  byId("end").disabled = stage !== "open";
  byId("kill-leader").disabled = !is_open || !members.includes("leads") || members.includes("down");
  const states = members.map((state, index) => `m${index + 1} ${STATES[state]}`).join(" · ");
  byId("members").textContent = stage === "open" ? byId("refused").textContent || states : "";
  byId("hall").replaceChildren(...seats.map((names, index) => seatInHall(names, index, refusals[index + 1])));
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

/** Shows the first steps of the race, in a column for each actor and one for etcd. */
function reveal(count) {
  const steps = race?.steps ?? [];
  revealed = Math.min(Math.max(count, 0), steps.length);
  byId("stepper").hidden = steps.length === 0;
  byId("race").hidden = revealed === 0;
  document.body.classList.toggle("racing", revealed > 0);
  byId("back").disabled = revealed === 0;
  byId("forward").disabled = revealed === steps.length;
  byId("stepper").lastElementChild.textContent = revealed === 0 ? "Press → to see how it happened, step by step." : `Step ${revealed} of ${steps.length}`;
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
  const moves = { ArrowLeft: -1, PageUp: -1, ArrowRight: 1, PageDown: 1 };
  addEventListener("keydown", (event) => {
    if (!race || !moves[event.key]) return;
    event.preventDefault();
    reveal(revealed + moves[event.key]);
  });
}

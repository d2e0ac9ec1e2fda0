// The slides of a lesson: the question, the sale, what happened, and why. One button, or the right arrow key, always leads on.
//
// A slide has a name, a part of the lesson, a heading and the ids of the sections that it shows. Its `next` is the label of that button, and
// its `action` is what the button asks ticketcd for, if the next slide needs that.

const SECTIONS = ["guesses", "explanation", "entrance", "experiment", "classroom", "race", "report-link"];
const PARTS = { question: 0, sale: 1, explanation: 2 };
// A slide with too much text shrinks in these steps until it fits.
const SCALES = [1, 0.93, 0.86, 0.8, 0.74, 0.68, 0.62, 0.56, 0.5];
// A presenter's remote control sends Page Up and Page Down.
const KEYS = { ArrowLeft: goBack, PageUp: goBack, ArrowRight: goOn, PageDown: goOn };

// What ticketcd has said last, the slides that follow from it, and the position of the one on display.
let state = null;
let slides = [];
let position = history.state?.position ?? 0;
// The position starts again at the first slide when this changes.
let chapter = history.state?.chapter ?? null;
let isEnded = history.state?.isEnded ?? false;
let connectionError = "";
// What this page consists of, for the copy that a reload shows after ticketcd has exited.
const FILES = ["", "style.css", "cluster.css", "lesson.css", "connection.js", "cluster.js", "lesson.js"];
const ownFiles = Promise.all(FILES.map(async (path) => [path, await download(path)])).catch(() => null);

/** The question's last sentence, and the sentences that lead up to it. */
function splitQuestion(question) {
  const [, context = "", title = question] = question.match(/^(.*\.) ([^.]+\?)$/s) ?? [];
  return { context, title };
}

function questionSlide() {
  const show = () => showGuesses(() => true, "");
  return { name: "question", part: PARTS.question, ...splitQuestion(state.title), sections: ["guesses"], show, hint: "Vote by a show of hands." };
}

function showGuesses(isShown, kind) {
  const item = (guess, index) => (isShown(index + 1) ? [element("li", { class: kind }, element("b", {}, `${index + 1}`), guess)] : []);
  byId("guesses").replaceChildren(...state.lesson.guesses.flatMap(item));
}

function roundSlide({ number, introduction }) {
  const show = () => showEntrance(state.classroom);
  const hint = entranceHint(state.classroom);
  return { name: "round", part: PARTS.sale, title: `Round ${number}`, details: introduction, sections: ["entrance"], show, hint };
}

function nextRoundSlide({ next, round }) {
  const isRepeat = next.number === round?.number;
  const invitation = round && (isRepeat ? `Try round ${next.number} again` : `On to round ${next.number}`);
  return { ...roundSlide(next), invitation, next: `${isRepeat ? "Repeat" : "Start"} round ${next.number}`, action: "round/start" };
}

function saleSlide() {
  const { classroom, lesson, is_open } = state;
  const slide = { name: "sale", part: PARTS.sale, action: "round/end" };
  if (!classroom) {
    const next = lesson.is_open_ended && lesson.stage === "started" && is_open ? "End the sale" : "";
    const hint = next && state.faults.some(({ in_force }) => !in_force) ? "The lesson's own fault is still to come." : "";
    return { ...slide, ...newsOf(state), sections: ["experiment"], show: () => showExperiment(state, is_open), next, hint };
  }
  const isOpen = classroom.room.stage === "open";
  const controls = isOpen ? { next: "End the round", hint: `Join at ${linkOf(classroom)}` } : {};
  return { ...slide, ...newsOfRound(state), ...controls, sections: ["classroom"], show: () => showHall(classroom.room) };
}

function outcomeSlide() {
  const { classroom, curves, lesson, outcome } = state;
  const remark = classroom?.room.remark || lesson.remark;
  // Without an answer, the reason for that matters more than the verdict.
  const isRemarkFirst = remark && !state.is_answer;
  const sentences = [outcome.text, classroom ? refusalsText(classroom.room) : ""];
  const { title, details } = splitOffHeading((isRemarkFirst ? [remark, ...sentences] : [...sentences, remark]).join(" ").trim());
  const tone = isRemarkFirst ? "unknown" : ({ pass: "", violation: "violation" }[outcome.verdict] ?? "unknown");
  const slide = { name: "outcome", part: PARTS.sale, title, tone };
  if (classroom) return { ...slide, details, sections: ["classroom"], show: () => showHall(classroom.room) };
  if (!curves || !outcome.has_chart) return { ...slide, details };
  return { ...slide, details, sections: ["experiment"], show: () => showExperiment(state, false) };
}

function raceSlides() {
  const { race } = state;
  const slide = (_, index) => ({
    name: "race",
    part: PARTS.explanation,
    ...splitOffHeading(race.caption),
    sections: ["race"],
    show: () => showRace(race, index + 1),
    hint: `Step ${index + 1} of ${race.steps.length}`,
    invitation: index === 0 ? "See it step by step" : "Next step",
  });
  return race ? race.steps.map(slide) : [];
}

/** The first sentence, and the rest. */
function splitOffHeading(text) {
  const [, title = text, details = ""] = text.match(/^(.*?\.) (.*)$/s) ?? [];
  return { title, details };
}

/** The answer follows the run that shows it. In a lesson with rounds, the explanation follows the last round. */
function explanationSlides() {
  const explained = (text) => ({ part: PARTS.explanation, explanation: text, sections: ["explanation"] });
  const found = [];
  if (state.is_answer) {
    const show = () => showGuesses((number) => number === state.lesson.answer, "right");
    const { title } = splitQuestion(state.title);
    found.push({ ...explained(state.verdict[1]), name: "answer", title, sections: ["guesses", "explanation"], show, invitation: "Show the answer" });
  }
  const explanation = state.classroom?.room.explanation;
  if (explanation && explanation !== found[0]?.explanation) {
    found.push({ ...explained(explanation), name: "explanation", title: "What the rounds show", invitation: "Explain" });
  }
  return found;
}

function endSlide() {
  const details = state.classroom?.room.remark || state.lesson.remark || "Thank you for taking part!";
  const show = () => setText("report-file", state.report_file && `The report is saved as ${state.report_file}`);
  return { name: "end", title: "The lesson is over.", details, sections: state.report_file ? ["report-link"] : [], show, invitation: "End the lesson" };
}

/** The slides that the teacher can step through now, and a name for them. */
function currentChapter() {
  const { classroom, lesson, outcome } = state;
  const room = classroom?.room;
  const starting = (slide) => ({ name: "starting", slides: [{ ...slide, hint: "The cluster is starting…" }] });
  const isConcluded = ["concluded", "ended"].includes(lesson.stage);
  if (room?.stage === "starting" && !isConcluded) return starting(roundSlide(room.round));
  if (outcome || isConcluded) {
    const ending = isConcluded ? [endSlide()] : room?.next ? [nextRoundSlide(room)] : [];
    return { name: "outcome", slides: [...(outcome ? [outcomeSlide()] : []), ...raceSlides(), ...explanationSlides(), ...ending] };
  }
  if (room ? room.round : state.has_load_begun) return { name: "sale", slides: [saleSlide()] };
  if (room) return { name: "question", slides: [questionSlide(), ...(room.next ? [nextRoundSlide(room)] : [])] };
  if (lesson.stage !== "asked") return starting(questionSlide());
  return { name: "question", slides: [{ ...questionSlide(), next: "Start the sale", action: "round/start" }] };
}

/** Takes in what ticketcd has said. */
function receive(news) {
  state = news;
  dropStaleRefusal(state);
  const current = currentChapter();
  slides = current.slides;
  // Every round has the same chapters, but a report of its own.
  const name = `${current.name} ${state.report_file}`;
  if (name !== chapter) {
    chapter = name;
    position = 0;
    // What went wrong with a button no longer matters once the lesson has moved on.
    showRefusal("");
  }
  const hasJustEnded = state.lesson.stage === "ended" && !isEnded;
  isEnded = state.lesson.stage === "ended";
  position = hasJustEnded ? slides.length - 1 : Math.min(position, slides.length - 1);
  showSlide();
}

function setText(id, text) {
  // A screen reader would announce the same text again.
  if (byId(id).textContent !== (text ?? "")) byId(id).textContent = text ?? "";
  byId(id).hidden = !text;
}

function showSlide() {
  const slide = slides[position];
  const following = slides[position + 1];
  const sections = slide.sections ?? [];
  const place = { chapter, position, isEnded };
  // Safari limits how often a page may change its history entry.
  if (Object.entries(place).some(([key, value]) => history.state?.[key] !== value)) remember(place);
  document.body.dataset.slide = slide.name;
  document.body.classList.toggle("in-class", Boolean(state.classroom));
  document.body.classList.toggle("text-only", sections.length === 0 && slide.name !== "end");
  byId("parts").hidden = slide.part === undefined;
  [...byId("parts").children].forEach((part, index) => (part.ariaCurrent = index === slide.part ? "step" : null));
  for (const id of ["context", "title", "details", "explanation"]) setText(id, slide[id]);
  byId("title").className = slide.tone ?? "";
  for (const id of SECTIONS) byId(id).hidden = !sections.includes(id);
  slide.show?.();
  byId("hint").textContent = connectionError || (slide.hint ?? "");
  const label = following ? (following.invitation ?? "Next") : slide.next;
  setText("next", label && `${label} →`);
  byId("back").hidden = position === 0;
  const isLeaderKillable = state.is_open && state.members.includes("leads") && !state.members.includes("down");
  byId("kill-leader").hidden = !(state.classroom?.room.stage === "open" && isLeaderKillable);
  fitSlide();
}

function fitSlide() {
  const slide = byId("slide");
  for (const scale of SCALES) {
    slide.style.setProperty("--scale", scale);
    if (slide.scrollHeight <= slide.clientHeight + 1) return;
  }
}

function goOn() {
  if (position + 1 < slides.length) {
    position += 1;
    showSlide();
    reportEnd();
  } else if (slides[position]?.next) {
    ask(slides[position].action, undefined, { mayBeDone: true });
  }
}

/** Lets ticketcd exit once the last slide is on display. If the request is lost, the next update repeats it. */
function reportEnd() {
  if (slides[position].name !== "end" || state.lesson.stage !== "concluded" || state.is_over) return;
  post("lesson/end").catch(() => {});
}

function goBack() {
  if (position === 0) return;
  position -= 1;
  showSlide();
}

/** Moves the page to a copy in the browser, so that a reload needs no ticketcd. */
async function keepSlides(report) {
  const files = await ownFiles;
  if (!files) return;
  const picture = Response.json({ ...state, is_over: true });
  const address = await keep({ ...Object.fromEntries(files), picture, ...(report && { "report.html": report }) });
  if (address) remember({}, address);
}

/** ticketcd exits once it has handed over the report, so the page keeps it for those who want to see more. */
async function keepReport() {
  await Promise.all([ownFiles, hasKeeper]);
  // Without the report, the page lacks only its link.
  const report = await download("report.html").catch(() => null);
  await keepSlides(report);
  if (!report) return;
  byId("report").href = URL.createObjectURL(await report.blob());
  byId("report").hidden = false;
  showSlide();
}

async function update() {
  const news = await fetchState();
  connectionError = "";
  receive(news);
  reportEnd();
  if (state.is_over) return keepReport();
  if (state.classroom) await fetchQrCode();
  setTimeout(refresh, INTERVAL);
}

/** The slides stay as they are while ticketcd doesn't respond, and go on when it does again. */
function refresh() {
  update().catch(async (error) => {
    // The slides after the last sale don't need ticketcd, which exits if a browser has put this page to sleep.
    if (["concluded", "ended"].includes(state?.lesson.stage)) {
      if (!location.pathname.includes("/kept/")) await keepSlides(null);
      if (isEnded) return;
    } else {
      connectionError = lostConnectionText(error, state?.report_file);
      byId("hint").textContent = connectionError;
    }
    setTimeout(refresh, RETRY);
  });
}

onSingleClick(byId("next"), goOn);
onSingleClick(byId("back"), goBack);
onSingleClick(byId("heal"), () => ask("heal"));
onSingleClick(byId("kill-leader"), () => ask("faults", JSON.stringify(BUTTONS.Kill("leader"))));
byId("kill-leader").textContent = `Kill the leader for ${BROKEN_SECONDS} s`;
addEventListener("resize", fitSlide);
addEventListener("keydown", (event) => {
  // A key that is held down would run through the slides, and start a sale.
  if (!KEYS[event.key] || event.repeat || event.altKey || event.metaKey) return;
  event.preventDefault();
  KEYS[event.key]();
});
refresh();

// The slides of a sale in which the class buys the seats. Names come from the students' phones, so they are set as text and never as markup.

// A seat has room for this many names.
const NAMES_MAX = 2;
// A name with more characters is set a little smaller, and may take two lines.
const NAME_LENGTH_MAX = 10;

const linkOf = ({ link }) => link.replace("http://", "");

/** A teacher who has forgotten to let phones in would otherwise find out from the class. */
function entranceHint(classroom) {
  const isLoopback = /^(127\.|\[::1\]|localhost:)/.test(linkOf(classroom));
  return isLoopback ? "This link works only on this machine. For phones, use --live=0.0.0.0:8099." : "";
}

function showEntrance(classroom) {
  const { students } = classroom.room;
  byId("link").textContent = linkOf(classroom);
  byId("students").textContent = students === 0 ? "Nobody has joined yet." : `${counted(students, "phone has", "phones have")} joined.`;
}

/** The page fetches the image itself, so that it can ask again if the response is lost. */
async function fetchQrCode() {
  if (byId("qr").src) return;
  const { ok, text } = await request("qr.svg");
  if (ok) byId("qr").src = `data:image/svg+xml,${encodeURIComponent(text)}`;
}

/** The one thing to notice about a running round. */
function newsOfRound({ classroom, members }) {
  const { stage, round } = classroom.room;
  if (stage !== "open") return { title: `Round ${round.number} is over, and every order is being checked…` };
  if (!members.includes("down")) return { title: `Round ${round.number} is open. Tap a seat on your phone!` };
  if (!members.includes("leads")) return { title: "A member is down. Orders must wait for a new leader.", tone: "unknown" };
  return { title: "A member is down, but the sale goes on." };
}

function refusalsText({ refusals }) {
  const count = Object.values(refusals).reduce((sum, more) => sum + more, 0);
  if (count === 0) return "";
  return count === 1 ? "1 order was refused, because its seat was taken." : `${count.toLocaleString("en")} orders were refused, because their seats were taken.`;
}

const timesSold = (names) => (names.length === 2 ? "sold twice" : `sold ${names.length}×`);

function showHall({ seats, refusals }) {
  byId("hall").replaceChildren(...seats.map((names, index) => seatInHall(names, index + 1, refusals[index + 1])));
  // A phone's hall has no room for the names.
  const shared = seats.flatMap((names, index) => {
    const buyers = names.flatMap((name, position) => [position === 0 ? "" : ", ", element("bdi", {}, name)]);
    return names.length > 1 ? [element("li", {}, `✖ Seat ${index + 1} was ${timesSold(names)}: `, ...buyers)] : [];
  });
  byId("shared-seats").replaceChildren(...shared);
}

function seatInHall(names, number, refusals) {
  const state = ["free", "sold"][names.length] ?? "twice";
  const refused = refusals ? ` (${refusals} refused)` : "";
  const note = element("span", { class: "note-on-seat" }, state === "twice" ? ` (${timesSold(names)})` : refused);
  const fitting = names.length > NAMES_MAX ? [...names.slice(0, NAMES_MAX - 1), `+ ${names.length - NAMES_MAX + 1} others`] : names;
  const shown = fitting.map((name) => element("bdi", { class: name.length > NAME_LENGTH_MAX ? "long" : "" }, name));
  return element("li", { class: state, title: names.join(", ") }, element("span", {}, `${number}`, note), ...shown);
}

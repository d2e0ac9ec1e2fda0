// The picture of the cluster, and the buttons that break it.
"use strict";

// How long what a button breaks stays broken, unless it is healed before.
const BROKEN_SECONDS = 10;
const BROKEN_FOR = `${BROKEN_SECONDS}s`;
const STATES = {
  leads: "leader",
  follows: "follower",
  partitioned: "partitioned",
  outnumbered: "no majority",
  down: "down",
  unresponsive: "no response",
  stopped: "stopped",
  starting: "starting",
};
const BUTTONS = {
  Kill: (target) => ({ kill: { target, restart_after: BROKEN_FOR } }),
  Pause: (target) => ({ pause: { target, for: BROKEN_FOR } }),
  "Cut off": (target) => ({ partition: { isolate: target, for: BROKEN_FOR } }),
};

/** Members in a circle, the first on top. */
function place(index, count) {
  const angle = (2 * Math.PI * index) / count - Math.PI / 2;
  return count === 1 ? [230, 150] : [230 + 160 * Math.cos(angle), 184 + 118 * Math.sin(angle)];
}

/** A member that is cut off may go on reporting its old role, and so may a healthy one whose peers are all cut off. */
function stateOf(index, { members, partitioned, fault_spans }) {
  const reported = members[index];
  if (reported === "down" || !partitioned.includes(index)) return reported;
  const isHit = (span) => span.until === null && span.kind !== "pause" && span.members.includes(`m${index + 1}`);
  if (fault_spans.some(isHit)) return "partitioned";
  return reported === "unresponsive" ? reported : "outnumbered";
}

function showCluster(picture, words = STATES) {
  const { members, disturbed } = picture;
  const places = members.map((_, index) => place(index, members.length));
  const isDisturbed = (one, other) => disturbed.some(([from, to]) => from === one && to === other);
  const links = places.flatMap(([x1, y1], one) =>
    places.flatMap(([x2, y2], other) => {
      // A line to a member that is down would look like a connection.
      if (other <= one || members[one] === "down" || members[other] === "down") return [];
      return [element("line", { x1, y1, x2, y2, class: isDisturbed(one, other) ? "disturbed" : "whole" })];
    }),
  );
  const drawn = members.map((_, index) => {
    const state = stateOf(index, picture);
    const [x, y] = places[index];
    const name = element("text", { x, y: y + 2 }, `m${index + 1}`);
    return element("g", { class: state }, element("circle", { cx: x, cy: y, r: 62 }), name, element("text", { x, y: y + 27, class: "state" }, words[state]));
  });
  const nothing = members.length === 0 ? [element("text", { x: 230, y: 170, class: "state" }, "The cluster is starting")] : [];
  byId("cluster").replaceChildren(...links, ...drawn, ...nothing);
}

/** How many members can reach each other, and how many a write needs. */
function majorityOf({ members, partitioned }) {
  const connected = members.filter((state, index) => ["leads", "follows"].includes(state) && !partitioned.includes(index)).length;
  return { connected, needed: Math.floor(members.length / 2) + 1 };
}

/** Buttons are made once for each number of members, so that none is replaced under the pointer. */
function showButtons({ members, is_open }) {
  const buttons = byId("buttons");
  if (buttons.childElementCount !== members.length * 4) {
    const row = (_, index) => {
      const target = `m${index + 1}`;
      const made = Object.entries(BUTTONS).map(([name, fault]) => {
        const button = element("button", { type: "button", id: `${name.toLowerCase().replace(" ", "-")}-${target}`, "aria-label": `${name} ${target}` }, name);
        onSingleClick(button, () => ask("faults", JSON.stringify(fault(target))));
        return button;
      });
      return [element("strong", {}, target), ...made];
    };
    buttons.replaceChildren(...members.flatMap(row));
    byId("healing").textContent = `A fault from these buttons ends after ${BROKEN_SECONDS} seconds.`;
  }
  for (const button of document.querySelectorAll("#buttons button, #heal")) button.disabled = !is_open;
}

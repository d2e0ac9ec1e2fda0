// The picture of the cluster, and the buttons that break it.
"use strict";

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

function showCluster({ members, disturbed, partitioned }, words = STATES) {
  const places = members.map((_, index) => place(index, members.length));
  const isDisturbed = (one, other) => disturbed.some(([from, to]) => from === one && to === other);
  const links = places.flatMap(([x1, y1], one) =>
    places.flatMap(([x2, y2], other) => {
      // A line to a member that is down would look like a connection.
      if (other <= one || members[one] === "down" || members[other] === "down") return [];
      return [element("line", { x1, y1, x2, y2, class: isDisturbed(one, other) ? "disturbed" : "whole" })];
    }),
  );
  const drawn = members.map((reported, index) => {
    // A member that is cut off may go on reporting its old role.
    const state = partitioned.includes(index) && reported !== "down" ? "partitioned" : reported;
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
        button.onclick = () => ask("faults", JSON.stringify(fault(target)));
        return button;
      });
      return [element("strong", {}, target), ...made];
    };
    buttons.replaceChildren(...members.flatMap(row));
  }
  for (const button of document.querySelectorAll("#buttons button, #heal")) button.disabled = !is_open;
}

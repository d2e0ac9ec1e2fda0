// The steps of a race, which the teacher reveals one by one. An actor may be a student, so its name is set as text and never as markup.

// In a race with more steps, only the current one shows what its actor believes.
const STEPS_WITH_BELIEFS_MAX = 5;

/** Shows the first steps, in a column for each actor and one for etcd. */
function showRace({ steps, subject }, revealed) {
  const actors = [...new Set(steps.map(({ actor }) => actor))];
  const headings = actors.map((name) => element("th", { scope: "col" }, element("bdi", {}, name)));
  const row = ({ actor, action, belief, held, remark }, index) => {
    const believed = belief === null ? [] : [element("small", {}, belief)];
    const wrong = remark ? [element("strong", {}, `✖ ${remark}`)] : [];
    const content = [element("bdi", { class: "who" }, actor), action, ...believed];
    const cells = actors.map((name) => element("td", {}, ...(name === actor ? content : [])));
    const state = element("td", { class: "held" }, element("bdi", {}, held ?? ""), ...wrong);
    return element("tr", { class: index < revealed - 1 ? "past" : index === revealed - 1 ? "current" : "future" }, ...cells, state);
  };
  byId("race").className = steps.length > STEPS_WITH_BELIEFS_MAX ? "long" : "";
  byId("race").replaceChildren(element("tr", {}, ...headings, element("th", { scope: "col", class: "held" }, subject)), ...steps.map(row));
}

// What the live page and the slides of a lesson both need to talk to ticketcd and to show its responses.
"use strict";

const INTERVAL = 400;
// A request without a response is given up after this long, and the picture is asked for again.
const TIMEOUT = 5000;
const RETRY = 1000;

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
  const isDrawn = ["svg", "g", "circle", "line", "polyline", "rect", "text"].includes(name);
  const made = isDrawn ? document.createElementNS("http://www.w3.org/2000/svg", name) : document.createElement(name);
  for (const [key, value] of Object.entries(attributes)) made.setAttribute(key, value);
  made.append(...content);
  return made;
}

const post = (path, body) => request(path, { method: "POST", headers: { "x-ticketcd": "page" }, body });

async function ask(path, body) {
  try {
    const { ok, text } = await post(path, body);
    byId("refused").textContent = ok ? "" : `Not done: ${text}.`;
  } catch {
    byId("refused").textContent = "ticketcd did not respond. If nothing happens, click again.";
  }
}

/** The smallest of 1, 2 or 5 times a power of ten that is not below the wanted step. */
function roundStep(wanted) {
  const power = 10 ** Math.floor(Math.log10(Math.max(wanted, 1)));
  return [1, 2, 5, 10].map((factor) => factor * power).find((step) => step >= wanted);
}

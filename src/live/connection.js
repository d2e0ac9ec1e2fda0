// What the live page and the slides of a lesson both need to talk to ticketcd and to show its responses.
"use strict";

const INTERVAL = 400;
// A request without a response is given up after this long, and the picture is asked for again.
const TIMEOUT = 5000;
const RETRY = 1000;
// A refusal is shown for this long at most.
const REFUSAL_TIME = 6000;
// The browser keeps this many pages whose run is over.
const KEPT_MAX = 5;
const KEPT_PREFIX = "ticketcd-";

// The token is taken out of the address bar, where a class could read it off the projector.
// A reload finds it in the history entry, even if the browser blocks its storage.
const token = new URLSearchParams(location.search).get("token") ?? history.state?.token ?? withStorage((storage) => storage.getItem("token"));
if (token) withStorage((storage) => storage.setItem("token", token));
remember({ token });
// The address of the page changes when it is kept, but that of ticketcd does not.
const base = new URL(".", location.href).href;
const isKept = /\/kept\/\w+\/$/.test(base);
const viewer = Math.random().toString(36).slice(2);
const at = (path) => `${base}${path}?viewer=${viewer}${token ? `&token=${token}` : ""}`;
const byId = (id) => document.getElementById(id);

/** Stores values that a reload must not lose. */
function remember(values, address = location.pathname) {
  history.replaceState({ ...history.state, ...values }, "", address);
}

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
    return { ok: response.ok, status: response.status, text: await response.text() };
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

// The last refusal: the timer that removes it, and the state of the cluster that it was about.
let refusal = null;
let clusterState = "";

function showRefusal(text) {
  clearTimeout(refusal?.timer);
  refusal = text ? { timer: setTimeout(() => showRefusal(""), REFUSAL_TIME), about: clusterState } : null;
  byId("refused").textContent = text;
}

/** A refusal such as "m1 is down" may no longer be true once the cluster has changed. */
function dropStaleRefusal({ members, partitioned, is_open }) {
  clusterState = JSON.stringify([members, partitioned, is_open]);
  if (refusal && refusal.about !== clusterState) showRefusal("");
}

/** With `mayBeDone`, a conflict only means that an earlier click or another browser has already taken that step. */
async function ask(path, body, { mayBeDone = false } = {}) {
  try {
    const { ok, status, text } = await post(path, body);
    showRefusal(ok || (mayBeDone && status === 409) ? "" : `Not done: ${text.trim()}.`);
  } catch {
    showRefusal("ticketcd did not respond. If nothing happens, click again.");
  }
}

/** Makes a button ignore the second click of a double click. */
function onSingleClick(button, act) {
  button.onclick = (event) => {
    if (event.detail <= 1) act();
  };
}

/** The page cannot tell whether ticketcd has exited or the network is down. */
function lostConnectionText(error, reportFile) {
  if (error.isRefusal) return `ticketcd refuses this page: ${error.message.trim()}.`;
  return `There is no connection to ticketcd.${reportFile ? ` If the run is over, its report is ${reportFile}.` : ""}`;
}

/** What ticketcd says now, as one object. */
async function fetchState() {
  const { ok, text } = await request("picture");
  if (!ok) throw Object.assign(new Error(text), { isRefusal: true });
  const { picture, ...rest } = JSON.parse(text);
  return { ...picture, ...rest };
}

/** A file with its headers, in memory. Null if ticketcd has no such file. */
async function download(path) {
  const response = await fetch(at(path));
  return response.ok ? new Response(await response.blob(), { headers: response.headers }) : null;
}

/** Whether keeper.js is running. Browsers allow that only for localhost and HTTPS. */
async function startKeeper() {
  if (isKept) return false;
  const registration = await navigator.serviceWorker.register("keeper.js", { scope: "kept/" });
  const worker = registration.active ?? registration.waiting ?? registration.installing;
  while (!["activated", "redundant"].includes(worker.state)) {
    await new Promise((resolve) => worker.addEventListener("statechange", resolve, { once: true }));
  }
  return worker.state === "activated";
}

const hasKeeper = Promise.race([startKeeper().catch(() => false), new Promise((resolve) => setTimeout(resolve, 6 * TIMEOUT, false))]);

/** Stores responses under their paths, and returns the address under which they outlive ticketcd. Null if the browser cannot do that. */
async function keep(responses) {
  if (!(await hasKeeper)) return null;
  try {
    const older = (await caches.keys()).filter((name) => name.startsWith(KEPT_PREFIX));
    await Promise.all(older.slice(0, 1 - KEPT_MAX).map((name) => caches.delete(name)));
    const cache = await caches.open(KEPT_PREFIX + viewer);
    const address = `${base}kept/${viewer}/`;
    await Promise.all(Object.entries(responses).map(([path, response]) => cache.put(address + path, response.clone())));
    return address;
  } catch {
    return null;
  }
}

/** The smallest of 1, 2 or 5 times a power of ten that is not below the wanted step. */
function roundStep(wanted) {
  const power = 10 ** Math.floor(Math.log10(Math.max(wanted, 1)));
  return [1, 2, 5, 10].map((factor) => factor * power).find((step) => step >= wanted);
}

// The service worker of the addresses below `kept/`. ticketcd exits when a run is over, so only the browser can answer a reload.
"use strict";

const GONE = "This page is no longer kept in your browser. `ticketcd serve` shows the reports of your runs.";

addEventListener("fetch", (event) => {
  const kept = caches.match(event.request.url, { ignoreSearch: true });
  event.respondWith(kept.then((response) => response ?? new Response(GONE, { status: 404 })));
});

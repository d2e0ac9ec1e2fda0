// The same orders as scenario.toml, with the same check of the status.
import http from "k6/http";

export const options = { vus: 64, discardResponseBodies: true, thresholds: { http_req_failed: ["rate==0"] } };
const parameters = { headers: { "Content-Type": "application/json" } };
http.setResponseCallback(http.expectedStatuses(201));

export default function () {
  const order = { event: Math.ceil(Math.random() * 100), quantity: Math.ceil(Math.random() * 2) };
  http.post(__ENV.SHOP, JSON.stringify(order), parameters);
}

// A ticket shop on the Node.js client etcd3, for `ticketcd exec exec-shop -- node shop.js naive|guarded`. Buyers buy one ticket after
// the other until the program is stopped. The two shops differ in one line: whether the transaction has compares.
"use strict";

const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { Etcd3 } = require("etcd3");

const mode = process.argv[2];
if (mode !== "naive" && mode !== "guarded") {
  console.error("usage: node shop.js naive|guarded");
  process.exit(2);
}
const etcd = new Etcd3({
  hosts: process.env.ETCDCTL_ENDPOINTS.split(","),
  defaultCallOptions: () => ({ deadline: Date.now() + 2000 }),
  // By default, three errors make the client avoid a member for five seconds, and the shop would sit out the next fault.
  faultHandling: { host: () => ({ execute: async (call) => call() }) },
});

/** Sells one ticket, whose key is ticket:EVENT:TYPE, unless it is sold out or another buyer comes first. */
async function buy(user, ticketKey) {
  const [, eventId, type] = ticketKey.match(/^ticket:([^:]*):(.*)$/);
  const keys = [ticketKey, `event:${eventId}`, `purchase:${user}:${eventId}`].map((key) => Buffer.from(key));
  const read = await etcd.kv.txn({ success: keys.map((key) => ({ request_range: { key } })) });
  const found = read.responses.map((response) => response.response_range.kvs[0]);
  const [ticket, event, purchases = []] = found.map((kv) => kv && JSON.parse(kv.value));
  if (ticket.current_quantity < 1) return;

  ticket.current_quantity -= 1;
  event.current_quantity -= 1;
  const id = randomUUID();
  purchases.push({ id, date: new Date().toISOString().slice(0, 10), tickets: [{ type, quantity: 1, price: ticket.price }] });
  const values = [ticket, event, purchases].map((value) => Buffer.from(JSON.stringify(value)));
  // The mod_revision of a key that does not exist is 0.
  const unchanged = keys.map((key, i) => ({ key, target: "Mod", result: "Equal", mod_revision: found[i]?.mod_revision ?? 0 }));
  await etcd.kv.txn({
    compare: mode === "guarded" ? unchanged : [],
    success: keys.map((key, i) => ({ request_put: { key, value: values[i] } })),
  });
}

async function buyer(user, tickets) {
  for (;;) {
    // After an error the purchase may or may not have happened.
    await buy(user, tickets[Math.floor(Math.random() * tickets.length)]).catch(() => {});
    await sleep(20);
  }
}

async function main() {
  const tickets = await etcd.getAll().prefix("ticket:").keys();
  if (tickets.length === 0) throw new Error("no tickets for sale");
  await Promise.all(Array.from({ length: 16 }, (_, number) => buyer(`buyer${number}`, tickets)));
}

main();

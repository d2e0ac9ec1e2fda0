"""Runs a shop of shops.py as a program for `ticketcd exec`, with buyers of its own and through etcd's JSON gateway.

as_program.py NAME
"""

import base64
import http.client
import json
import os
import random
import sys
import threading
import time
from collections import Counter
from typing import Any

import shops
from shops import Json

BUYERS = 8
SECONDS_MAX = 120
HOSTS = [url.split("//")[1] for url in os.environ["ETCDCTL_ENDPOINTS"].split(",")]
REFUSALS_MAX = 10
refusals: Counter[str] = Counter()
thread = threading.local()


def call(path: str, body: Json) -> Any:
    if getattr(thread, "link", None) is None:
        thread.link = http.client.HTTPConnection(random.choice(HOSTS), timeout=1)
    try:
        thread.link.request("POST", f"/v3/kv/{path}", json.dumps(body))
        response = thread.link.getresponse()
        if response.status != 200:
            raise OSError(response.read())
        return json.load(response)
    except (OSError, http.client.HTTPException) as error:
        thread.link.close()
        thread.link = None
        # Others buy while the outcome of a write is open.
        time.sleep(0.1 if body.get("compare") else 0)
        raise shops.RequestError(error) from error


def encoded(fields: Json) -> Json:
    return {name: base64.b64encode(value.encode()).decode() if isinstance(value, str) else value for name, value in fields.items()}


def decoded(found: Json) -> Json:
    def pair(kv: Json) -> Json:
        return {name: base64.b64decode(kv[name]).decode() for name in ("key", "value")} | {"mod_revision": int(kv["mod_revision"])}

    return {"kvs": [pair(kv) for kv in found.get("kvs", [])]}


def ask(request: Json) -> Json:
    """Stands in for ticketcd's end of the script protocol."""
    if "range" in request:
        return decoded(call("range", encoded(request["range"])))
    txn = request["txn"]
    compares = [encoded(guard) | {"target": "VALUE" if "value" in guard else "MOD"} for guard in txn.get("guards", [])]
    success = [{f"request_{kind}": encoded(fields)} for operation in txn["success"] for kind, fields in operation.items()]
    answer = call("txn", {"compare": compares, "success": success})
    responses = [decoded(part.get("response_range", {})) for part in answer.get("responses", [])]
    return {"succeeded": answer.get("succeeded", False), "responses": responses}


def buy(shop: type[shops.Shop], events: dict[str, list[str]]) -> None:
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        # The buyers crowd around the two smallest events that still sell.
        event = random.choice([event for event in events if refusals[event] < REFUSALS_MAX][:2] or list(events))
        items = [{"type": kind, "quantity": random.randint(1, 3)} for kind in random.sample(events[event], random.randint(1, 2))]
        order = {"id": os.urandom(4).hex(), "user": f"u{random.randrange(3)}", "event": event, "date": "", "items": items, "prefix": ""}
        outcome = shop(order, 0).buy()
        refusals[event] += "sold_out" in outcome
        time.sleep(0.02)


def main(name: str) -> None:
    shops.ask = ask
    events: dict[str, list[str]] = {}
    tickets = ask({"range": {"key": "ticket:", "range_end": "ticket;"}})["kvs"]
    for kv in sorted(tickets, key=lambda kv: json.loads(kv["value"])["total_quantity"]):
        _, event, kind = kv["key"].split(":")
        events.setdefault(event, []).append(kind)
    for _ in range(BUYERS):
        threading.Thread(target=buy, args=((shops.BROKEN | shops.CORRECT)[name], events)).start()


if __name__ == "__main__":
    main(sys.argv[1])

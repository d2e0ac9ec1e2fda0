"""A shop whose mistakes show only in a crowd, or only without one. Arguments: its quirk, its stock, and its limit per user."""

import base64
import json
import os
import sys
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

QUIRK, STOCK, LIMIT = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
# A broken shop sells all but five tickets.
SOLD_MAX = STOCK - 5 if QUIRK in ("stops-early", "queue-stalls") else STOCK
orders: list[dict[str, str]] = []
lock = threading.Lock()
company = threading.Condition()
arrived = 0


def await_company() -> None:
    """Keeps an order in flight until several others have arrived, unless it is alone."""
    global arrived
    with company:
        arrived += 1
        wanted = arrived + 7
        company.notify_all()
        company.wait_for(lambda: arrived >= wanted, timeout=0.5)


def refusal(order: dict[str, str]) -> int | None:
    if sum(earlier["user"] == order["user"] for earlier in orders) >= LIMIT:
        return 403
    return 410 if len(orders) >= SOLD_MAX else None


def store(order: dict[str, str]) -> None:
    text = base64.b64encode(order["key"].encode()).decode()
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    direct.open(f"{os.environ['ETCDCTL_ENDPOINTS']}/v3/kv/put", json.dumps({"key": text, "value": text}).encode(), timeout=30).read()
    orders.append(order)


def buy(order: dict[str, str]) -> int:
    early = refusal(order)
    await_company()
    with lock:
        status = early if QUIRK == "checks-early" else refusal(order)
        if status is None:
            store(order)
    return 202 if QUIRK.startswith("queue") else status or 200


class Shop(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def respond(self, status: int, value: Any) -> None:
        body = json.dumps(value).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self) -> None:
        self.respond(buy(json.loads(self.rfile.read(int(self.headers["Content-Length"])))), {})

    def do_GET(self) -> None:
        self.respond(200, orders)


ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("127.0.0.1", int(os.environ["TICKETCD_PORT"])), Shop).serve_forever()

#!/usr/bin/env python3
"""A small web shop on etcd's JSON gateway. With --broken, it writes the stock without comparing it.

    ticketcd exec exec-web -- python3 shop.py --port {port} --etcd {endpoints}
"""

import argparse
import base64
import http.client
import json
import random
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import urlsplit

Json = dict[str, Any]
ATTEMPTS = 10


def encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


def value_of(stored: Json) -> Any:
    return json.loads(base64.b64decode(stored["value"]))


def put(key: str, value: Json) -> Json:
    return {"request_put": {"key": encode(key), "value": encode(json.dumps(value))}}


class Shop(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    etcd: http.client.HTTPConnection | None = None

    def txn(self, compares: list[Json], operations: list[Json]) -> Any:
        self.etcd = self.etcd or http.client.HTTPConnection(urlsplit(random.choice(OPTIONS.etcd.split(","))).netloc, timeout=2)
        self.etcd.request("POST", "/v3/kv/txn", json.dumps({"compare": compares, "success": operations}).encode())
        response = self.etcd.getresponse()
        if response.status != 200:
            raise OSError(response.read())
        return json.load(response)

    def read(self, *ranges: Json) -> list[list[Json]]:
        """Reads several keys or ranges at one revision."""
        responses = self.txn([], [{"request_range": keys} for keys in ranges])["responses"]
        return [response["response_range"].get("kvs", []) for response in responses]

    def buy(self, event: str, key: str, quantity: int) -> tuple[int, Json]:
        event_key, order_key = f"/events/{event}", f"/orders/{event}/{key}"
        for attempt in range(ATTEMPTS):
            events, orders = self.read({"key": encode(event_key)}, {"key": encode(order_key)})
            if orders:
                return 201, value_of(orders[0])
            if not events:
                return 404, {"error": "no such event"}
            stock = value_of(events[0])
            if stock["tickets"] < quantity:
                return 409, {"error": "sold out"}
            order = {"key": key, "quantity": quantity, "amount": quantity * stock["price"]}
            stock["tickets"] -= quantity
            unchanged = {"key": encode(event_key), "target": "MOD", "mod_revision": events[0]["mod_revision"]}
            if self.txn([] if OPTIONS.broken else [unchanged], [put(event_key, stock), put(order_key, order)]).get("succeeded"):
                return 201, order
            time.sleep(random.uniform(0, 0.01 * attempt))
        return 409, {"error": "too busy"}

    def route(self, body: Json) -> tuple[int, Json]:
        match self.command, self.path.split("/")[1:]:
            case "PUT", ["events", event]:
                self.txn([], [put(f"/events/{event}", body)])
                return 201, body
            case "GET", ["events", event] if found := self.read({"key": encode(f"/events/{event}")})[0]:
                return 200, value_of(found[0])
            case "POST", ["events", event, "orders"]:
                if not self.headers["Idempotency-Key"] or not isinstance(body.get("quantity"), int) or body["quantity"] < 1:
                    return 400, {"error": "an order needs an Idempotency-Key and a quantity"}
                return self.buy(event, self.headers["Idempotency-Key"], body["quantity"])
            case "GET", ["events", event, "orders"]:
                (orders,) = self.read({"key": encode(f"/orders/{event}/"), "range_end": encode(f"/orders/{event}0")})
                return 200, {"orders": [value_of(order) for order in orders]}
        return 404, {"error": "not found"}

    def respond(self) -> None:
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)) or "{}")
        try:
            status, answer = self.route(body)
        except (OSError, http.client.HTTPException):
            # The write may have happened, so this must not look like a refusal.
            self.etcd = None
            status, answer = 503, {"error": "try again with the same key"}
        text = json.dumps(answer).encode()
        self.send_response_only(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_GET = do_POST = do_PUT = respond


class Server(ThreadingHTTPServer):
    request_queue_size = 1024


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--port", type=int, required=True)
parser.add_argument("--etcd", required=True, help="endpoints, separated by commas")
parser.add_argument("--broken", action="store_true")
OPTIONS = parser.parse_args()
Server(("127.0.0.1", OPTIONS.port), Shop).serve_forever()

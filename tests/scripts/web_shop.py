"""A shop with forms, a cookie and redirects, which keeps its books in memory. Arguments: its quirk, and its stock.

When it is stopped, it writes what it has seen to seen.json, so that a test need not rely on ticketcd's own account.
"""

import asyncio
import base64
import contextlib
import http.client
import json
import os
import signal
import sys
import threading
import time
import urllib.request
from collections import Counter
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

QUIRK, STOCK = sys.argv[1], int(sys.argv[2])
PAGE, CROWD = 7, 3000
COOKIE = "session=c00kie"
LIMIT = 9
# Each has its key, its quantity, its seats and its user.
orders: list[tuple[str, int, list[str], str]] = []
requests: Counter[str] = Counter()
seen: Counter[str] = Counter()
Response = tuple[int, str, str]


def etcd(method: str, **request: Any) -> Any:
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    body = json.dumps(request, default=lambda value: base64.b64encode(value).decode()).encode()
    return json.load(direct.open(f"{os.environ['ETCDCTL_ENDPOINTS']}/v3/kv/{method}", body, timeout=30))


def store(order: str, quantity: int) -> None:
    """Enters a sale in ticketcd's keys as the original shop does: without a price or an id, and beside a list of event types."""
    values: dict[bytes, Any] = {b"event:types": ["concert"]}
    for family in (b"event", b"ticket"):
        found = etcd("range", key=family + b":", range_end=family + b";")["kvs"][0]
        key, value = base64.b64decode(found["key"]), json.loads(base64.b64decode(found["value"]))
        values[key] = value | {"current_quantity": value["current_quantity"] - quantity}
    _, event, kind = key.decode().split(":")
    values[f"purchase:{order}:{event}".encode()] = [{"date": "today", "tickets": [{"type": kind, "quantity": quantity}]}]
    etcd("txn", success=[{"request_put": {"key": key, "value": json.dumps(value).encode()}} for key, value in values.items()])


def reaches_etcd() -> bool:
    try:
        etcd("range", key=b"a")
    except OSError:
        return False
    return True


async def await_fault() -> None:
    """Counts the orders that are here when etcd goes away."""
    while await asyncio.to_thread(reaches_etcd):
        await asyncio.sleep(0.05)
    seen["at_fault"] = seen["waiting"]
    fault.set()


def keep_polling() -> None:
    """A shop that stopped asking etcd would get the warning `stalled`. The crowd fills the event loop, so call it in a thread."""
    for _ in range(3000):
        reaches_etcd()
        time.sleep(0.1)


def sell(key: str, quantity: int, user: str, quirk: str) -> None:
    first = seen["sold"] - (quirk == "reuses-seats")
    seen["sold"] += quantity
    seen[f"key {key}"] = quantity
    orders.extend([] if quirk == "forgets" else [(key, quantity, [f"A{first + seat}" for seat in range(quantity)], user)])


def work_off(key: str, quantity: int, user: str) -> None:
    is_new = all(order[0] != key for order in orders)
    if is_new and (seen["sold"] + quantity <= STOCK or QUIRK == "queues-blindly"):
        sell(key, quantity, user, "")
        seen["orders"] += 1


def follow_stock() -> None:
    """Caches the stock from a watch, and never reopens that watch."""
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    request = json.dumps({"create_request": {"key": base64.b64encode(b"sold").decode()}}).encode()
    with contextlib.suppress(OSError, http.client.HTTPException):
        for line in direct.open(f"{os.environ['ETCDCTL_ENDPOINTS']}/v3/watch", request):
            for event in json.loads(line).get("result", {}).get("events", []):
                seen["cached"] = int(base64.b64decode(event["kv"]["value"]))


async def buy(key: str, quantity: int, user: str) -> Response:
    requests[key] += 1
    seen["repeated"] += requests[key] > 1
    # The trial order is never the odd one.
    quirk = QUIRK if len(requests) % 5 == 0 and requests[key] == 1 else ""
    if QUIRK == "waits-for-fault" and orders:
        seen["waiting"] += requests[key] == 1
        await fault.wait()
    if quirk == "says-sold-out":
        return 409, "", ""
    if QUIRK.startswith("queues"):
        asyncio.get_running_loop().call_later(0.05, work_off, key, quantity, user)
        return 202, "", ""
    if QUIRK == "ignores-key" or requests[key] == 1 or all(order[0] != key for order in orders):
        if QUIRK == "limits" and sum(order[1] for order in orders if order[3] == user) + quantity > LIMIT:
            return 403, "", ""
        if seen["sold"] + quantity > STOCK and QUIRK != "has-no-floor":
            return 409, "", ""
        sell(key, quantity, user, quirk)
        if QUIRK == "caches":
            with contextlib.suppress(OSError):
                etcd("put", key=b"sold", value=str(seen["sold"]).encode())
        if QUIRK.startswith("stores") and quirk != "stores-some":
            store(key, quantity)
    if quirk in ("stumbles", "ignores-key") or (QUIRK == "mumbles" and len(orders) > 3):
        return 500, "", ""
    if QUIRK == "rambles":
        return 200, "", "Thank you" * 100_000
    paid, seats = 0 if quirk == "gives-away" else 2.5 * quantity, next((order[2] for order in reversed(orders) if order[0] == key), [])
    return 303, f"Location: {os.environ.get('RECEIPTS', '')}/receipt?paid={paid}&seats={'+'.join(seats)}", ""


async def route(path: str, fields: dict[str, str], head: str) -> Response:
    if path == "/login" and fields["secret"] == os.environ["SHOP_SECRET"]:
        if QUIRK != "waits-for-fault":
            print(head.splitlines()[0], fields["secret"], flush=True)
        seen["logins"] += 1
        seen["since_login"] = 0
        return 200, f"Set-Cookie: {COOKIE}; HttpOnly", ""
    if COOKIE not in head:
        return 401, "", ""
    if path == "/expired":
        return 200, "", "Please log in"
    if path == "/buy":
        seen["since_login"] += 1
        if QUIRK == "expires-sessions" and seen["since_login"] > 10:
            return 303, "Location: /expired", ""
        return await buy(fields["key"], int(fields["quantity"]), fields.get("user", ""))
    if path == "/receipt":
        return 200, "", f"Thank you, you paid {fields['paid']} for {fields.get('seats')}"
    if path == "/stock":
        return 200, "", json.dumps(STOCK - seen["cached" if QUIRK == "caches" else "sold"])
    start = int(fields.get("from", 0))
    if start >= min(len(orders), int(fields.get("depth", len(orders)))) and "end" in fields:
        return int(fields["end"]), "", ""
    if "depth" in fields:
        return 200, "", json.dumps({"orders": orders[start : start + PAGE], "total": len(orders)})
    return 200, "", json.dumps(orders[start : start + int(fields.get("limit", PAGE))])


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while head := (await reader.readuntil(b"\r\n\r\n")).decode():
            body = await reader.readexactly(int(head.partition("Content-Length: ")[2].partition("\r")[0] or 0))
            path, _, query = head.split()[1].partition("?")
            status, header, text = await route(path, dict(parse_qsl(f"{query}&{body.decode()}")), head)
            writer.write(f"HTTP/1.1 {status} -\r\n{header or 'Server: shop'}\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
            if QUIRK == "hangs-up":
                # As uWSGI does, without a Connection header.
                await asyncio.sleep(0.005)
                return writer.close()
    except (OSError, asyncio.IncompleteReadError):
        writer.close()


def stop() -> None:
    Path("seen.json").write_text(json.dumps(seen))
    os._exit(0)


async def main() -> None:
    assert reaches_etcd()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop)
    server = await asyncio.start_server(serve, "127.0.0.1", int(os.environ["TICKETCD_PORT"]), backlog=CROWD)
    if QUIRK == "caches":
        threading.Thread(target=follow_stock, daemon=True).start()
    if QUIRK == "waits-for-fault":
        await await_fault()
        threading.Thread(target=keep_polling, daemon=True).start()
    await server.serve_forever()


fault = asyncio.Event()
asyncio.run(main())

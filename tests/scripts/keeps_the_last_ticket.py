"""A purchase script that reserves first. It takes the last ticket for a sign that none is left, and puts it back."""

import json
import sys
from typing import Any


def ask(request: dict[str, Any]) -> Any:
    print(json.dumps(request), flush=True)
    return json.loads(sys.stdin.readline())


def update(keys: list[str], change: Any) -> Any:
    """Writes the values that `change` returns, unless it returns None. Returns the values as they were."""
    while True:
        answer = ask({"txn": {"success": [{"range": {"key": key}} for key in keys]}})
        found = {kv["key"]: kv for response in answer["responses"] for kv in response["kvs"]}
        values = [json.loads(found[key]["value"]) if key in found else [] for key in keys]
        changed = change(values)
        if changed is None:
            return values
        guards = [{"key": key, "mod_revision": found[key]["mod_revision"] if key in found else 0} for key in keys]
        puts = [{"put": {"key": key, "value": json.dumps(value)}} for key, value in zip(keys, changed)]
        if ask({"txn": {"guards": guards, "success": puts}})["succeeded"]:
            return values


def moved(values: list[Any], tickets: int) -> list[Any] | None:
    if values[0]["current_quantity"] + tickets < 0:
        return None
    return [value | {"current_quantity": value["current_quantity"] + tickets} for value in values]


def buy(order: dict[str, Any]) -> dict[str, bool]:
    prefix, event, item = order["prefix"], order["event"], order["items"][0]
    stock = [f"{prefix}ticket:{event}:{item['type']}", f"{prefix}event:{event}"]
    ticket = update(stock, lambda values: moved(values, -1))[0]
    if ticket["current_quantity"] == 1:
        update(stock, lambda values: moved(values, 1))
    if ticket["current_quantity"] <= 1:
        return {"sold_out": True}
    purchase = {"id": order["id"], "date": order["date"], "tickets": [item | {"price": ticket["price"]}]}
    update([f"{prefix}purchase:{order['user']}:{event}"], lambda values: [values[0] + [purchase]])
    return {"sold": True}


for line in sys.stdin:
    print(json.dumps(buy(json.loads(line)["order"])), flush=True)

"""Purchase scripts for the `command` strategy: some correct, the others with one ordinary mistake each.

shops.py NAME [SECONDS]   run a shop, sleeping SECONDS once per order between its read and its write
shops.py --list           print `broken NAME` or `correct NAME` for each shop
"""

import json
import sys
import time
from typing import Any, ClassVar

Json = dict[str, Any]


class RequestError(Exception):
    """A request got an error or no response."""


def ask(request: Json) -> Json:
    print(json.dumps(request), flush=True)
    line = sys.stdin.readline()
    if not line:
        sys.exit(0)
    answer: Json = json.loads(line)
    if "error" in answer:
        raise RequestError(answer["error"])
    return answer


class Shop:
    """Serves one order: reads at one revision, writes in one guarded transaction, starts over on a conflict and passes errors on."""

    attempts = 10

    def __init__(self, order: Json, pause: float) -> None:
        prefix, event = order["prefix"], order["event"]
        self.order = order
        self.pause = pause
        self.wanted: dict[str, Json] = {}  # by ticket key
        for item in order["items"]:
            line = self.wanted.setdefault(f"{prefix}ticket:{event}:{item['type']}", {"type": item["type"], "quantity": 0})
            line["quantity"] += item["quantity"]
        self.event = f"{prefix}event:{event}"
        self.history = f"{prefix}purchase:{order['user']}:{event}"
        self.keys = [*self.wanted, self.event, self.history]
        self.found: dict[str, Json] = {}  # the latest read, by key
        self.attempt = 0

    def buy(self) -> Json:
        while self.attempt < self.attempts:
            self.attempt += 1
            try:
                outcome = self.try_once()
            except RequestError as error:
                outcome = self.on_error(error)
            if outcome:
                return outcome
        return {"conflict": True}

    def try_once(self) -> Json | None:
        self.found = self.read(self.keys)
        if outcome := self.early_outcome():
            return outcome
        time.sleep(self.pause)
        self.pause = 0
        return {"sold": True} if self.write(self.sale()) else None

    def on_error(self, error: RequestError) -> Json | None:
        """Returns the outcome, or None to try again."""
        return {"rejected": str(error)}

    def read(self, keys: list[str]) -> dict[str, Json]:
        answer = ask({"txn": {"success": [{"range": {"key": key}} for key in keys]}})
        return {kv["key"]: kv for response in answer["responses"] for kv in response["kvs"]}

    def value(self, key: str) -> Any:
        return json.loads(self.found[key]["value"]) if key in self.found else []

    def early_outcome(self) -> Json | None:
        return None if self.in_stock() else {"sold_out": True}

    def in_stock(self) -> bool:
        return all(self.enough(self.value(key)["current_quantity"], item["quantity"]) for key, item in self.wanted.items())

    def enough(self, left: int, quantity: int) -> bool:
        return left >= quantity

    def lines(self) -> list[Json]:
        return [{**item, "price": self.value(key)["price"]} for key, item in self.wanted.items()]

    def counters(self, sign: int) -> Json:
        """The tickets and the event, with the order's quantities subtracted (-1) or added (+1)."""
        values = {key: self.value(key) for key in [*self.wanted, self.event]}
        for key, item in self.wanted.items():
            values[key]["current_quantity"] += sign * item["quantity"]
            values[self.event]["current_quantity"] += sign * item["quantity"]
        return values

    def sale(self) -> Json:
        purchase = {"id": self.order["id"], "date": self.order["date"], "tickets": self.lines()}
        return {**self.counters(-1), self.history: [*self.value(self.history), purchase]}

    def guards(self, keys: list[str]) -> list[Json]:
        return [{"key": key, "mod_revision": self.found[key]["mod_revision"] if key in self.found else 0} for key in keys]

    def write(self, values: Json) -> bool:
        puts = [{"put": {"key": key, "value": json.dumps(value)}} for key, value in values.items()]
        return bool(ask({"txn": {"guards": self.guards(list(values)), "success": puts}})["succeeded"])


# Correct shops


class SeparateReads(Shop):
    """Reads each key in its own request. The compares catch any change in between."""

    def read(self, keys: list[str]) -> dict[str, Json]:
        return {kv["key"]: kv for key in keys for kv in self.get(key)}

    def get(self, key: str) -> list[Json]:
        return list(ask({"range": {"key": key}})["kvs"])


class SafeRetry(Shop):
    """Tries again after an error, and looks for the order's id before anything else."""

    def on_error(self, error: RequestError) -> Json | None:
        if self.attempt == self.attempts:
            return super().on_error(error)
        time.sleep(0.02)
        return None

    def recorded(self) -> bool:
        return any(purchase["id"] == self.order["id"] for purchase in self.value(self.history))

    def early_outcome(self) -> Json | None:
        if self.recorded():
            return {"sold": True}
        # The last attempt only looks: a delayed write of this order may have caused the conflict before it.
        return {"conflict": True} if self.attempt == self.attempts else super().early_outcome()


class ValueCompares(Shop):
    """Compares values instead of revisions, and requires a missing key to stay missing."""

    def guards(self, keys: list[str]) -> list[Json]:
        return [{"key": key, "value": self.found[key]["value"]} if key in self.found else {"key": key, "mod_revision": 0} for key in keys]


class Slow(Shop):
    """Sleeps 200 ms before each order."""

    def buy(self) -> Json:
        time.sleep(0.2)
        return super().buy()


# Broken shops


class BlindRetry(SafeRetry):
    """Tries again after an error without looking for the order, so a lost response records it twice."""

    def recorded(self) -> bool:
        return False


class LooksAtLastPurchase(SafeRetry):
    """Looks for the order only at the end of the history, so a retry records it twice if the user bought again in between."""

    def recorded(self) -> bool:
        return any(purchase["id"] == self.order["id"] for purchase in self.value(self.history)[-1:])


class StockBeforeId(SafeRetry):
    """Checks the stock before looking for the order, so after a lost response the buyer of the last tickets is told "sold out"."""

    def early_outcome(self) -> Json | None:
        return super().early_outcome() if self.in_stock() else {"sold_out": True}


class RefreshesOnlyRevisions(Shop):
    """Takes fresh revisions after a conflict but writes the values it computed first, undoing the sale it conflicted with."""

    planned: Json | None = None

    def sale(self) -> Json:
        self.planned = self.planned or super().sale()
        return self.planned


class ChecksStockOnce(Shop):
    """Does not check the stock again after a conflict, so the loser of a race for the last tickets gets them too."""

    def in_stock(self) -> bool:
        return self.attempt > 1 or super().in_stock()


class AnyLeft(Shop):
    """Checks that some tickets are left rather than enough, so a large last order oversells."""

    def enough(self, left: int, quantity: int) -> bool:
        return left > 0


class KeepsLastTicket(Shop):
    """Uses > for >=, so an order for exactly what is left is told "sold out"."""

    def enough(self, left: int, quantity: int) -> bool:
        return left > quantity


class EventUnguarded(Shop):
    """Does not compare the event, so two users buying different types at once lose an update of its counter."""

    def guards(self, keys: list[str]) -> list[Json]:
        return super().guards([key for key in keys if key != self.event])


class VersionReadLate(SeparateReads):
    """Compares only the event, which every sale changes, but reads it after the tickets and so misses a sale between those reads."""

    def guards(self, keys: list[str]) -> list[Json]:
        return super().guards([self.event])


class ErrorMeansNoHistory(SeparateReads):
    """Takes a failed read of the history for a new customer and compares only the keys it found, erasing earlier purchases."""

    def get(self, key: str) -> list[Json]:
        try:
            return super().get(key)
        except RequestError:
            if key != self.history:
                raise
            return []

    def guards(self, keys: list[str]) -> list[Json]:
        return super().guards([key for key in keys if key in self.found])


class RecordsAfterwards(Shop):
    """Takes the stock in one transaction and records the purchase in another, so an error in between loses tickets."""

    def write(self, values: Json) -> bool:
        purchase = values.pop(self.history)[-1]
        if not super().write(values):
            return False
        while not super().write({self.history: [*self.value(self.history), purchase]}):
            self.found = self.read(self.keys)
        return True


class RestocksOnError(Shop):
    """Puts the tickets back after a failed write, although they were either never taken or belong to a recorded purchase."""

    def write(self, values: Json) -> bool:
        try:
            return super().write(values)
        except RequestError:
            for _ in range(self.attempts):
                self.found = self.read(self.keys)
                if super().write(self.counters(+1)):
                    break
            raise


class ForcesLastAttempt(Shop):
    """Writes without compares after three conflicts, overwriting any sale since its last read."""

    attempts = 4

    def guards(self, keys: list[str]) -> list[Json]:
        return super().guards(keys) if self.attempt < self.attempts else []


class RemembersSoldOut(Shop):
    """Marks the whole event as sold out once one order does not fit, turning away smaller orders and other ticket types."""

    closed: ClassVar[set[str]] = set()

    def in_stock(self) -> bool:
        if not super().in_stock():
            self.closed.add(self.event)
        return self.event not in self.closed


class BasketGrows(Shop):
    """Does not empty the basket between attempts, so after a conflict the purchase lists more tickets than were taken."""

    basket: tuple[Json, ...] = ()

    def lines(self) -> list[Json]:
        self.basket += tuple(super().lines())
        return list(self.basket)


class SubtractsOne(Shop):
    """Takes one ticket of each type from the stock, whatever the quantity."""

    def counters(self, sign: int) -> Json:
        values = super().counters(0)
        for key in self.wanted:
            values[key]["current_quantity"] += sign
            values[self.event]["current_quantity"] += sign
        return values


class IgnoresResult(Shop):
    """Confirms the order even if the compares failed."""

    def write(self, values: Json) -> bool:
        super().write(values)
        return True


class ConfirmsByReading(Shop):
    """Reads the purchase back for the receipt, and refuses the order if that read fails although the sale was written."""

    def write(self, values: Json) -> bool:
        written = super().write(values)
        if written:
            self.read([self.history])
        return written


CORRECT: dict[str, type[Shop]] = {
    "separate-reads": SeparateReads,
    "safe-retry": SafeRetry,
    "value-compares": ValueCompares,
    "slow": Slow,
}
BROKEN: dict[str, type[Shop]] = {
    "blind-retry": BlindRetry,
    "looks-at-last-purchase": LooksAtLastPurchase,
    "stock-before-id": StockBeforeId,
    "refreshes-only-revisions": RefreshesOnlyRevisions,
    "checks-stock-once": ChecksStockOnce,
    "any-left": AnyLeft,
    "keeps-last-ticket": KeepsLastTicket,
    "event-unguarded": EventUnguarded,
    "version-read-late": VersionReadLate,
    "error-means-no-history": ErrorMeansNoHistory,
    "records-afterwards": RecordsAfterwards,
    "restocks-on-error": RestocksOnError,
    "forces-last-attempt": ForcesLastAttempt,
    "remembers-sold-out": RemembersSoldOut,
    "basket-grows": BasketGrows,
    "confirms-by-reading": ConfirmsByReading,
    "subtracts-one": SubtractsOne,
    "ignores-result": IgnoresResult,
}


def main(args: list[str]) -> None:
    shops = BROKEN | CORRECT
    if args == ["--list"]:
        for name in shops:
            print("broken" if name in BROKEN else "correct", name)
        return
    if len(args) not in (1, 2) or args[0] not in shops:
        sys.exit(__doc__)
    pause = float(args[1]) if len(args) == 2 else 0.0
    for line in sys.stdin:
        print(json.dumps(shops[args[0]](json.loads(line)["order"], pause).buy()), flush=True)


if __name__ == "__main__":
    main(sys.argv[1:])

"""Measures the study, and writes its figures, its charts and the generated parts of its page. `make study` runs it.

    study.py TICKETCD RUNS [distance]

RUNS is a directory for the runs. If it already has them, they are only drawn again. With `distance`, only that part is measured, and the
other figures are read from figures.csv.
"""

import csv
import json
import math
import re
import subprocess
import sys
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass, fields
from itertools import groupby
from pathlib import Path
from typing import Any

import matplotlib.pyplot as plt  # type: ignore[import-not-found]

HERE = Path(__file__).parent
ETCD = "3.7"
STRATEGIES = ["batched", "seats", "sharded", "hold", "fenced-lock", "optimistic", "quoted"]
BUYERS = [16, 100, 500, 3000]
# The best strategies go on to the second part, with this many buyers.
FINALISTS, FINAL_BUYERS = ["batched", "seats"], 500
# The round trips between members at which they are compared, in milliseconds.
DISTANCES = [10, 30, 80]
PLACES = {"leader": "the leader", "followers": "a follower"}
# Single runs of one plan can differ by this factor, so a smaller difference decides nothing. ticketcd's own rankings use the same rule.
TIE = 1.2
COLOURS = dict(zip(STRATEGIES, ["#0b62c4", "#b34700", "#1d8a70", "#6a4c93", "#9a2c6b", "#555a66", "#8a7a00"], strict=True))
MARKERS = dict(zip(STRATEGIES, "osD^vPX", strict=True))


@dataclass(frozen=True)
class Run:
    part: str
    strategy: str
    buyers: int
    processes: int
    members: int
    round_trip_ms: int
    sold_per_second: float
    p99_ms: float
    p99_is_lower_bound: bool
    gave_up_share: float
    is_settled: bool
    verdict: str
    # `leader`, `followers` or `both`. Empty if the run did not record it.
    talked_to: str


def rows_of(ticketcd: str, out: Path, strategies: list[str], flags: list[str]) -> list[dict[str, Any]]:
    if not (out / "matrix.json").exists():
        command = [ticketcd, "run", str(HERE / "sale.toml"), "--etcd", ETCD, "--out", str(out), "--strategy", ",".join(strategies)]
        subprocess.run(command + flags, check=False)
    matrix = json.loads((out / "matrix.json").read_text())
    if failed := [row["directory"] for row in matrix["rows"] if row["verdict"] != "pass"] + matrix["not_run"]:
        sys.exit(f"These runs did not pass or are missing: {failed}. See {out}/report.html.")
    return list(matrix["rows"])


def measure(ticketcd: str, out: Path, strategies: list[str], flags: list[str]) -> list[Run]:
    """If other programs disturb one of a strategy's runs, all of its runs are replaced once."""
    rows = rows_of(ticketcd, out, strategies, flags)
    if disturbed := sorted({row["strategy"] for row in rows if "disturbed_share" in row}):
        rows = [row for row in rows if row["strategy"] not in disturbed]
        rows += rows_of(ticketcd, out.with_name(f"{out.name}-again"), disturbed, flags)
    if any("disturbed_share" in row for row in rows):
        sys.exit("Other programs keep disturbing the runs. Use an idle machine.")
    return [run_of(out.name, row) for row in rows]


def run_of(part: str, row: dict[str, Any]) -> Run:
    settings = {setting["key"]: setting["value"] for setting in row["settings"]}
    return Run(
        part=part,
        strategy=row["strategy"],
        buyers=int(settings.get("load.buyers", FINAL_BUYERS)),
        processes=row["shop_processes"],
        members=row["local_members"],
        round_trip_ms=int(settings.get("cluster.peer_round_trip", "0ms").removesuffix("ms")),
        sold_per_second=round(row["figures"]["purchases_per_second"], 1),
        p99_ms=round(row["figures"]["purchase.response.p99"], 1),
        p99_is_lower_bound="purchase.response.p99" in row["lower_bounds"],
        gave_up_share=round(row["figures"]["conflict_share"], 5),
        is_settled=row.get("steady_state") == "reached",
        verdict=row["verdict"],
        talked_to="leader" if row["leader_share"] > 0.99 else "followers" if row["leader_share"] < 0.01 else "both",
    )


def measure_distance(ticketcd: str, runs: Path) -> list[Run]:
    """`batched` sends everything to one member, so it runs once with that member as the leader, and once with another."""
    flags = ["--buyers", str(FINAL_BUYERS), "--vary", f"cluster.peer_round_trip={','.join(f'{time}ms' for time in DISTANCES)}"]
    placed = ["--set", 'load.only_members=["m1"]', "--vary", "cluster.leader=m1,m3"]
    batched = measure(ticketcd, runs / "batched" / "distance", ["batched"], flags + placed)
    if any(len(pick(batched, talked_to=place)) != len(DISTANCES) for place in PLACES):
        sys.exit(f"The leader or the member of `batched` changed during a run. See {runs}/batched.")
    return batched + measure(ticketcd, runs / "seats" / "distance", ["seats"], flags)


def recorded_runs() -> list[Run]:
    def value(kind: Any, text: str) -> Any:
        return text == "True" if kind is bool else kind(text)

    with (HERE / "figures.csv").open(newline="") as file:
        return [Run(*(value(field.type, row.get(field.name, "")) for field in fields(Run))) for row in csv.DictReader(file)]


def pick(runs: list[Run], **wanted: object) -> list[Run]:
    return [run for run in runs if all(getattr(run, name) == value for name, value in wanted.items())]


def rounded(value: float) -> str:
    """Two significant digits, which is all that a single run supports."""
    return f"{float(f'{value:.2g}'):,g}"


def rates(runs: Iterable[Run]) -> str:
    values = sorted(run.sold_per_second for run in runs)
    return " to ".join(dict.fromkeys(map(rounded, [values[0], values[-1]])))


def duration(milliseconds: float) -> str:
    return f"{rounded(milliseconds / 1000)} s" if milliseconds >= 995 else f"{rounded(milliseconds)} ms"


def slowest(runs: list[Run]) -> str:
    return duration(max(run.p99_ms for run in runs))


def beats(one: Run, other: Run) -> bool:
    return one.sold_per_second > TIE * other.sold_per_second


def rivals(runs: list[Run], of: Run) -> list[Run]:
    return [run for run in pick(runs, buyers=of.buyers) if run != of]


def standing(distance: list[Run], place: str) -> str:
    """How `batched` did against `seats` on a member: `ahead at 10 ms, level at 30 ms and behind at 80 ms`."""

    def outcome(time: int) -> str:
        [batched] = pick(distance, strategy="batched", talked_to=place, round_trip_ms=time)
        [seats] = pick(distance, strategy="seats", round_trip_ms=time)
        return "ahead" if beats(batched, seats) else "behind" if beats(seats, batched) else "level"

    return joined([f"{word} at {joined([str(time) for time in times])} ms" for word, times in groupby(DISTANCES, outcome)])


def joined(items: list[str]) -> str:
    comma = "," if any(" and " in item for item in items) else ""
    return f"{', '.join(items[:-1])}{comma} and {items[-1]}" if len(items) > 1 else items[0]


def recommendation(loads: list[Run], setups: list[Run], distance: list[Run]) -> list[str]:
    """The headline comes first. The argument is written by hand, so this fails if the runs no longer support it."""
    batched, seats = (pick(loads, strategy=name) for name in FINALISTS)
    slow = [run for run in pick(loads, buyers=BUYERS[-1]) if run.strategy not in FINALISTS]
    on_leader, on_follower = (pick(distance, strategy="batched", talked_to=place) for place in PLACES)
    split_batched, split_seats = (pick(setups, strategy=name, processes=4) for name in FINALISTS)
    premises = {
        "`batched` wins under every load": all(beats(run, rival) for run in batched for rival in rivals(loads, run)),
        "`seats` is the only other one to withstand a rush": all(beats(seats[-1], run) for run in slow),
        "over a distance, `batched` is faster on the leader": all(map(beats, on_leader, on_follower)),
        "several processes make only `batched` give up": all(run.gave_up_share >= 0.01 for run in split_batched)
        and not any(run.gave_up_share for run in split_seats),
        "the rates of both are steady": all(run.is_settled for run in batched + seats + setups + distance),
    }
    if failed := [premise for premise, holds in premises.items() if not holds]:
        sys.exit(f"The recommendation assumes that {' and that '.join(failed)}. These runs don't show that: see figures.csv.")
    headline = (
        f"**With one shop process and no delay between the etcd members, use `batched`.** It sold {rates(batched)} orders per "
        f"second, against {rates(seats)} for `seats`."
    )
    far = (
        "**Over a distance, `batched` depends on the member that it talks to.** We compared it with `seats` at three round trips "
        f"between members. On the leader, it was {standing(distance, 'leader')}. "
        f"On a follower, it was {standing(distance, 'followers')}."
    )
    shares = sorted(run.gave_up_share for run in split_batched)
    processes = (
        f"**With four shop processes, `batched` can still sell more, but it turns buyers away.** It sold {rates(split_batched)} orders per "
        f"second, but {shares[0]:.0%} to {shares[-1]:.0%} of its orders gave up after 12 conflicts. Its p99 was up to "
        f"{slowest(split_batched)}. `seats` sold {rates(split_seats)} with a p99 of up to {slowest(split_seats)}, and no order gave up."
    )
    others = (
        f"**Don't use the other strategies for a rush.** With {BUYERS[-1]:,} buyers, the best of them averaged roughly "
        f"{rounded(max(run.sold_per_second for run in slow))} orders per second."
    )
    return [headline, far, processes, others]


def gave_up(run: Run) -> str:
    return f", {run.gave_up_share:.0%} gave up" if run.gave_up_share >= 0.005 else ""


def cell(run: Run) -> str:
    text = f"{rounded(run.sold_per_second)}/s, {'≥ ' if run.p99_is_lower_bound else ''}{duration(run.p99_ms)}{gave_up(run)}"
    return text if run.is_settled else f"({text})"


def table(headings: list[str], rows: Iterable[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in [headings, ["---", *["---:"] * (len(headings) - 1)], *rows])


def distance_table(runs: list[Run]) -> str:
    rows = [[f"`batched` on {words}", *map(cell, pick(runs, strategy="batched", talked_to=place))] for place, words in PLACES.items()]
    return table(["round trip", *(f"{time} ms" for time in DISTANCES)], [*rows, ["`seats`", *map(cell, pick(runs, strategy="seats"))]])


def setup_name(run: Run) -> str:
    return f"{run.processes} {'process' if run.processes == 1 else 'processes'}, {run.round_trip_ms} ms, {run.members} members"


def save(figure: Any, name: str) -> None:
    # The white background keeps the text readable in GitHub's dark theme.
    figure.savefig(HERE / name, facecolor="white", bbox_inches="tight", metadata={"Date": None})


def draw_curves(runs: list[Run], name: str, title: str, value: Callable[[Run], float], label: Callable[[float], str]) -> None:
    figure, axes = plt.subplots(figsize=(7.5, 3.6))
    for strategy in STRATEGIES:
        line, style = pick(runs, strategy=strategy), {"color": COLOURS[strategy], "marker": MARKERS[strategy]}
        axes.plot([run.buyers for run in line], [value(run) for run in line], label=strategy, **style)
        unsettled = pick(line, is_settled=False)
        axes.plot([run.buyers for run in unsettled], [value(run) for run in unsettled], markerfacecolor="white", linestyle="", **style)
    axes.plot([], [], "o", color="black", markerfacecolor="white", label="no steady state")
    axes.set(xscale="log", yscale="log", xlabel="buyers (both axes are logarithmic)")
    axes.set_title(title, loc="left", fontweight="bold")
    axes.set_xticks(BUYERS, [f"{buyers:,}" for buyers in BUYERS])
    axes.yaxis.set_major_formatter(lambda tick, _: label(tick))
    axes.minorticks_off()
    axes.grid(color="#e3e5ea")
    axes.legend(loc="center left", bbox_to_anchor=(1, 0.5), frameon=False)
    save(figure, name)


def exact_p99(run: Run) -> float:
    """A lower bound is not drawn, because a point would look exact."""
    return math.nan if run.p99_is_lower_bound else run.p99_ms


def draw_setups(runs: list[Run], strategies: list[str]) -> None:
    figure, axes = plt.subplots(figsize=(7.5, 4.2))
    for offset, strategy, hatch in zip((-0.2, 0.2), strategies, ("", "//"), strict=True):
        line = pick(runs, strategy=strategy)
        places, values = [place + offset for place in range(len(line))], [run.sold_per_second for run in line]
        bars = axes.barh(places, values, 0.4, color=COLOURS[strategy], hatch=hatch, edgecolor="white", label=strategy)
        axes.bar_label(bars, [rounded(run.sold_per_second) + gave_up(run) for run in line], padding=3)
        axes.set_yticks(range(len(line)), [setup_name(run) for run in line])
    axes.invert_yaxis()
    axes.margins(x=0.1, y=0.02)
    axes.set_xticks([])
    axes.spines["bottom"].set_visible(False)
    axes.set_title(f"Orders sold per second to {FINAL_BUYERS} buyers", loc="left", fontweight="bold")
    axes.legend(loc="lower right", frameon=False)
    save(figure, "setups.svg")


def replace(page: Path, name: str, text: str) -> None:
    begin, end = f"<!-- {name}: begin -->", f"<!-- {name}: end -->"
    replaced, found = re.subn(f"{begin}.*{end}", lambda _: f"{begin}\n{text}\n{end}", page.read_text(), flags=re.DOTALL)
    if not found:
        sys.exit(f"{page} has no markers for {name}")
    page.write_text(replaced)


def machine(runs: Path) -> str:
    result = json.loads(next(runs.glob("*/*/result.json")).read_text())
    if result["tool_profile"] == "dev":
        sys.exit("These runs come from a development build. Use `make study`.")
    model = re.search(r"^model name\s*: (.*)$", Path("/proc/cpuinfo").read_text(), flags=re.MULTILINE)
    processors = f"{result['host']['processors']} CPUs" + (f" ({model[1]})" if model else "")
    return f"Measured on {result['started'][:10]} with etcd {result['etcd_version']}, on one machine with {processors}."


def measure_loads_and_setups(ticketcd: str, runs: Path) -> tuple[list[Run], list[Run]]:
    loads = measure(ticketcd, runs / "loads", STRATEGIES, ["--vary", f"clients={','.join(map(str, BUYERS))}"])
    varied = ["--vary", "load.drivers=1,4", "--vary", "cluster.peer_round_trip=0ms,30ms", "--vary", "cluster.members=3,5"]
    setups = measure(ticketcd, runs / "setups", FINALISTS, ["--buyers", str(FINAL_BUYERS), *varied])
    return loads, sorted(setups, key=lambda run: (run.processes, run.round_trip_ms, run.members))


def main(ticketcd: str, runs: Path, is_only_distance: bool) -> None:
    page = HERE / "README.md"
    if is_only_distance:
        loads, setups = (pick(recorded_runs(), part=part) for part in ("loads", "setups"))
    else:
        loads, setups = measure_loads_and_setups(ticketcd, runs)
        replace(page, "machine", machine(runs))
    distance = sorted(measure_distance(ticketcd, runs), key=lambda run: run.round_trip_ms)
    replace(page, "distance", f"{distance_table(distance)}\n\n{machine(runs / 'seats')}")
    with (HERE / "figures.csv").open("w", newline="") as file:
        figures = csv.DictWriter(file, list(asdict(loads[0])), lineterminator="\n")
        figures.writeheader()
        figures.writerows(asdict(run) for run in loads + setups + distance)

    advice = recommendation(loads, setups, distance)
    replace(page, "recommendation", "\n".join(f"- {sentence}" for sentence in advice))
    print("\n".join(advice))
    if is_only_distance:
        return
    rows = ([f"`{name}`", *map(cell, pick(loads, strategy=name))] for name in STRATEGIES)
    replace(page, "loads", table(["strategy", *(f"{buyers:,} buyers" for buyers in BUYERS)], rows))

    plt.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "study", "axes.spines.top": False, "axes.spines.right": False})
    draw_curves(loads, "sold.svg", "Orders sold per second", lambda run: run.sold_per_second, lambda tick: f"{tick:,g}")
    draw_curves(loads, "p99.svg", "Time until a buyer has a ticket or gives up (p99)", exact_p99, duration)
    draw_setups(setups, FINALISTS)


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[3:] not in ([], ["distance"]):
        sys.exit(__doc__)
    main(sys.argv[1], Path(sys.argv[2]), is_only_distance=len(sys.argv) == 4)

"""Prints the share of etcd's statements that the runs of tools/etcd-coverage executed, by package. usage: etcd_coverage_report.py DIR

Generated code, test helpers and the v2 store don't count. "Without panics" also leaves out the blocks that only panic or pass an error on.
"""

import re
import subprocess
import sys
from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from pathlib import Path

LEFT_OUT = re.compile(r"\.pb\.|testing|/v2|_string\.go|^covered/")
BLOCK = re.compile(r"(.*):(\d+)\.\d+,(\d+)\.\d+ (\d+) (\d+)")
PANICS = re.compile(r"\bpanic\(|\.Panicf?\(|\.Fatalf?\(")
RETURNS_ERROR = re.compile(r"\breturn\b.*\b\w*[eE]rr\b\s*}?\s*$", re.DOTALL)
SHOWN_STATEMENTS_MIN = 100


@dataclass
class Count:
    statements: int = 0
    executed: int = 0

    def add(self, statements: int, was_executed: bool) -> None:
        self.statements += statements
        self.executed += statements * was_executed

    def share(self) -> str:
        return f"{self.executed / max(self.statements, 1):.1%}"


def go(directory: Path, *arguments: str) -> list[str]:
    return subprocess.run(["go", *arguments], cwd=directory / "src", check=True, capture_output=True, text=True).stdout.splitlines()


@cache
def lines_of(file: Path) -> list[str]:
    return file.read_text().splitlines()


def gives_up(block: list[str]) -> bool:
    text = "\n".join(block)
    return bool(PANICS.search(text) or ("err != nil" in block[0] and RETURNS_ERROR.search(text)))


def short(name: str) -> str:
    return name.removeprefix("go.etcd.io/etcd/server/v3/").replace("go.etcd.io/raft/v3", "raft")


def print_packages(directory: Path, profile: Path) -> None:
    folders = dict(line.split(" ", 1) for line in go(directory, "list", "-deps", "-f", "{{.ImportPath}} {{.Dir}}", "."))
    whole: dict[str, Count] = defaultdict(Count)
    without_panics: dict[str, Count] = defaultdict(Count)
    for file, first, last, statements, executions in BLOCK.findall(profile.read_text()):
        if LEFT_OUT.search(file):
            continue
        package, name = file.rsplit("/", 1)
        block = lines_of(Path(folders[package]) / name)[int(first) - 1 : int(last)]
        for table in [whole] if gives_up(block) else [whole, without_panics]:
            for row in ("all", short(package)):
                table[row].add(int(statements), int(executions) > 0)
    print(f"{'package':30}{'statements':>11}{'executed':>10}{'without panics':>16}")
    for row, count in sorted(whole.items(), key=lambda item: -item[1].statements):
        if count.statements >= SHOWN_STATEMENTS_MIN:
            print(f"{row:30}{count.statements:11,}{count.share():>10}{without_panics[row].share():>16}")


def never_executed(directory: Path, profile: Path) -> str:
    functions: dict[str, list[str]] = defaultdict(list)
    for place, function, share in (line.split() for line in go(directory, "tool", "cover", f"-func={profile}")[:-1]):
        if share == "0.0%" and not LEFT_OUT.search(place):
            functions[short(place.split(":")[0])].append(function)
    return "".join(f"{file}: {', '.join(names)}\n" for file, names in sorted(functions.items()))


def main() -> None:
    directory = Path(sys.argv[1]).resolve()
    profile = directory / "profile"
    go(directory, "tool", "covdata", "textfmt", f"-i={directory / 'counters'}", f"-o={profile}")
    print_packages(directory, profile)
    (directory / "never-executed.txt").write_text(never_executed(directory, profile))


if __name__ == "__main__":
    main()

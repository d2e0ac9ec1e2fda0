#!/usr/bin/env python3
"""starved.py JUNIT_XML: prints the tests that failed because other tests took the CPUs, and fails if any had another reason.

nextest's own retries would also repeat a wrong result, which could then pass.
"""

import sys
from xml.etree import ElementTree

# More failures than this in one stage are not caused by a busy moment.
STARVED_MAX = 2


def is_starved(case: ElementTree.Element) -> bool:
    """Every panic blames the machine, and the test has neither hung nor already retried by itself."""
    if not any(failure.get("type", "").startswith("test failure") for failure in case.iter("failure")):
        return False
    output = "\n" + case.findtext("system-err", "")
    return 0 < output.count(" panicked at ") <= output.count("\nENVIRONMENT ") and "\nRETRY " not in output


def main(report: str) -> int:
    cases = ElementTree.parse(report).iter("testcase")
    failed = [case for case in cases if any(child.tag in ("failure", "error") for child in case)]
    if not 0 < len(failed) <= STARVED_MAX or not all(map(is_starved, failed)):
        return 1
    for case in failed:
        print(case.attrib["name"])
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))

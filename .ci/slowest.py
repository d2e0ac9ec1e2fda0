#!/usr/bin/env python3
"""slowest.py JUNIT_XML…: prints the twenty slowest tests in nextest's reports."""

import sys
from xml.etree import ElementTree

cases = [case for report in sys.argv[1:] for case in ElementTree.parse(report).iter("testcase")]
for seconds, name in sorted(((float(case.attrib["time"]), case.attrib["name"]) for case in cases), reverse=True)[:20]:
    print(f"{seconds:5.0f} s  {name}")

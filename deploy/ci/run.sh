#!/usr/bin/env bash
# One CI step: gets an etcd if need be, verifies it or runs a scenario, and leaves the run directory behind. The GitHub action and the GitLab
# template call it; any other CI system can, too. It needs `ticketcd` on the PATH.
#
#   run.sh verify [FLAGS OF `ticketcd verify`]
#   run.sh SCENARIO [FLAGS OF `ticketcd run`]
#
#   TICKETCD_OUT       the run directory: report.html, junit.xml, summary.md, result.json, … [ticketcd-report]
#   TICKETCD_ETCD      a version of etcd, `latest` for the newest known-good one, or the path of a binary, such as ./bin/etcd [latest]
#   TICKETCD_BASELINE  the same for an older build. If it is set, both builds run the scenario in pairs, as a regression gate
#   TICKETCD_GATE      by how much TICKETCD_ETCD may be slower than the baseline [15%]. If it is set, a missing baseline is an error
#
# It exits as `ticketcd run` does: 0 pass, 1 violation, 2 unknown, 3 objective missed or gate failed, 4 invalid, 6 could not be carried out.
set -euo pipefail

if [ $# -eq 0 ]; then
    echo "usage: $0 verify|SCENARIO [FLAGS]" >&2
    exit 64
fi
scenario=$1
shift
out=${TICKETCD_OUT:-ticketcd-report}
etcd=${TICKETCD_ETCD:-latest}
# For ticketcd itself it names a binary only.
unset TICKETCD_ETCD

# A run never writes into the directory of another one.
if [ -e "$out" ]; then
    echo "$out exists already: set TICKETCD_OUT to another directory" >&2
    exit 64
fi
baseline=${TICKETCD_BASELINE:-}
# An earlier step that failed to set the baseline must not turn the gate into a plain run.
if [ -z "$baseline" ] && [ -n "${TICKETCD_GATE:-}" ]; then
    echo "TICKETCD_GATE is set, but TICKETCD_BASELINE is empty: set it to the build to compare with" >&2
    exit 64
fi
if [ -n "$baseline" ] && [ "$scenario" = verify ]; then
    echo "verify measures no speed, so it has no baseline: name a scenario, such as a copy of docs/examples/gate.toml" >&2
    exit 64
fi

# Prints the argument of --etcd for the build $1, which the variable $2 names, and installs the build if it is a version.
provide() {
    if [ -f "$1" ]; then
        realpath "$1"
    elif [[ $1 == */* ]]; then
        echo "there is no $1: build etcd before this step, or set $2 to a version" >&2
        return 6
    else
        ticketcd etcd install "$1" >&2 && echo "$1"
    fi
}
etcd=$(provide "$etcd" TICKETCD_ETCD)
if [ "$scenario" = verify ]; then
    exec ticketcd verify --etcd "$etcd" --out "$out" "$@"
fi
if [ -n "$baseline" ]; then
    baseline=$(provide "$baseline" TICKETCD_BASELINE)
    exec ticketcd run "$scenario" --etcd "$baseline,$etcd" --gate "${TICKETCD_GATE:-15%}" --out "$out" "$@"
fi
exec ticketcd run "$scenario" --etcd "$etcd" --out "$out" "$@"

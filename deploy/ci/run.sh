#!/usr/bin/env bash
# One CI step: gets an etcd if need be, verifies it or runs a scenario, and leaves the run directory behind. The GitHub action and the GitLab
# template call it; any other CI system can, too. It needs `ticketcd` on the PATH.
#
#   run.sh verify [FLAGS OF `ticketcd verify`]
#   run.sh SCENARIO [FLAGS OF `ticketcd run`]
#
#   TICKETCD_OUT   the run directory: report.html, junit.xml, summary.md, result.json, … [ticketcd-report]
#   TICKETCD_ETCD  a version of etcd, `latest` for the newest known-good one, or the path of a binary, such as ./bin/etcd [latest]
#
# It exits as `ticketcd run` does: 0 pass, 1 violation, 2 unknown, 3 objective missed, 4 invalid, 6 could not be carried out.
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
if [ -f "$etcd" ]; then
    etcd=$(realpath "$etcd")
else
    case $etcd in
    */*)
        echo "there is no $etcd: build etcd before this step, or set TICKETCD_ETCD to a version" >&2
        exit 6
        ;;
    esac
    ticketcd etcd install "$etcd" >&2
fi
if [ "$scenario" = verify ]; then
    exec ticketcd verify --etcd "$etcd" --out "$out" "$@"
fi
exec ticketcd run "$scenario" --etcd "$etcd" --out "$out" "$@"

#!/usr/bin/env bash
# Builds the fuzz targets with libFuzzer and coverage counters, and runs each for FUZZ_SECONDS, one after the other. It needs a C++
# compiler, and the same Rust toolchain as the program.
# An input that fails is saved in fuzz/artifacts/TARGET. Fix the code, and keep the input in fuzz/regressions/TARGET, which is run first.
#   fuzz/run.sh [TARGET …]
#   fuzz/run.sh regressions    # only replays those inputs, which needs no coverage counters and so reuses the build of the tests
set -euo pipefail
cd "$(dirname "$0")"
seconds=${FUZZ_SECONDS:-60}
all=(scenario events history run_info member_log imported peer_header endpoint printed snapshot certificates submission proxy catalogue)
targets=("${@:-${all[@]}}")
if [ "${1:-}" = regressions ]; then
    seconds=0
    mapfile -t targets < <(find regressions -type f | cut -d/ -f2 | sort -u)
    export CARGO_TARGET_DIR=${PWD%/*}/target
    cargo build --locked --workspace --examples --features libfuzzer "${targets[@]/#/--bin=}"
else
    export CARGO_TARGET_DIR=${FUZZ_TARGET_DIR:-$PWD/target}
    RUSTC_WRAPPER=$PWD/instrument cargo build --config profile.toml --features libfuzzer "${targets[@]/#/--bin=}"
fi
# A directory in memory for what the targets write: they are ended, and remove nothing themselves.
memory=$(mktemp -d -p "$([ -d /dev/shm ] && echo /dev/shm || echo /tmp)" ticketcd-fuzz-XXXXXX)
export TMPDIR=$memory
trap 'rm -rf "$memory"' EXIT
# A connection that one side closes is an error for the other, as in the program. A process whose main function is not Rust's would end.
trap '' PIPE
failed=0
if [ "${targets[*]}" = seeds ]; then "$CARGO_TARGET_DIR/debug/seeds"; exit; fi
for target in "${targets[@]}"; do
    binary=$CARGO_TARGET_DIR/debug/$target
    mkdir -p "corpus/$target" "artifacts/$target" "regressions/$target"
    limits=(-rss_limit_mb=2048 -timeout=10 -max_len=65536 "-artifact_prefix=artifacts/$target/")
    # The scenarios of the program are its own seeds.
    seeds=("seeds/$target"); if [ "$target" = scenario ]; then seeds=(../scenarios); fi
    echo "== $target"
    regressions=("regressions/$target"/*)
    if [ -e "${regressions[0]}" ]; then
        "$binary" "${limits[@]}" "${regressions[@]}" 2>&1 | grep -E "^Executed|SUMMARY|panicked" || { failed=1; echo "$target: a regression came back"; }
    fi
    [ "$seconds" -gt 0 ] || continue
    "$binary" "${limits[@]}" -max_total_time="$seconds" -print_final_stats=1 -verbosity=1 "corpus/$target" "${seeds[@]}" \
        >"artifacts/$target.log" 2>&1 || { failed=1; echo "$target: found something, see fuzz/artifacts/$target.log"; }
    grep -E "cov:|stat::number_of_executed_units|stat::peak_rss_mb|SUMMARY|panicked" "artifacts/$target.log" | tail -n 4
done
exit "$failed"

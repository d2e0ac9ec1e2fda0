# `make demo` and `make test` need git, a C compiler, make and Rust; they fetch everything else.

CARGO ?= cargo
ETCD_GOOD ?= latest
ETCD_BAD ?= 3.5.1
# Bugs that no release of etcd has fixed.
HUNT_FLAGS ?= --budget 20m --waive etcd\#22294,etcd\#20426,etcd\#17223,etcd/prev-kv-at-creation,etcd/resumed-leader,etcd/snapshot-auth
TICKETCD = target/debug/ticketcd
# What `make dist` packs; another binary that exists is packed as it is: DIST_BINARY=target/debug/ticketcd.
DIST_BINARY ?= target/dist/ticketcd
EXAMPLES = reports/example

.PHONY: help study seeded-bugs etcd-coverage bench-compare demo install test test-quick test-cluster test-extended test-waiting test-load test-docker test-seeded test-docs test-ignored test-fuzz test-kubernetes test-verify test-all build-tests install-releases install-stores releases release-scenarios release-rehearsal fuzz hunt build etcd check check-macos format schemas anomalies snapshots figures samples example dist target/dist/ticketcd clean

# Who runs these for the first time waits for the compiler: what only a second build would use is not written. `cargo build` writes it.
demo test test-all: export CARGO_INCREMENTAL ?= 0

demo: build
	$(TICKETCD) etcd install $(ETCD_GOOD)
	$(TICKETCD) demo $(if $(BACKEND),--backend $(BACKEND))

help:
	@echo 'make demo      build ticketcd, download etcd and run three short sales'
	@echo 'make test      run the main tests'
	@echo 'make install   install the optimised build, for benchmarks, into ~/.cargo/bin'
	@echo 'make dist      pack the optimised build and the manual into an archive'
	@echo 'make study     measure "Selling a hot ticket on etcd" again'
	@echo 'make check     check the formatting, and run the linters'
	@echo 'make clean     remove what was built'
	@echo 'CONTRIBUTING.md describes the other targets.'

# The optimised program, for measurements: into ~/.cargo/bin, or with PREFIX=/usr/local into /usr/local/bin.
install:
	$(CARGO) install --locked --profile dist --path . --force $(if $(PREFIX),--root $(PREFIX))

# What to run on every change: the quick tests, and the main ones on real clusters.
test: test-quick etcd
	$(CARGO) test --locked --test cluster -- smoke:: exec::warnings:: every_fault::the_table_is_complete

test-quick:
	$(CARGO) test --locked --no-fail-fast

test-docs:
	$(CARGO) test --locked --doc

# The tests without a cluster that `cargo test` leaves out. Each gives its reason.
test-ignored:
	$(CARGO) test --locked --no-fail-fast --tests -- --ignored $(TESTS)

test-fuzz:
	fuzz/run.sh regressions

# These need cargo-nextest, and .config/nextest.toml has a profile for each. TESTS=failover:: selects tests by name.
NEXTEST = $(CARGO) nextest run --locked --profile $(@:test-%=%)
test-cluster test-extended test-waiting test-load test-docker test-seeded: etcd
	$(NEXTEST) --test cluster $(TESTS)

test-cluster test-extended test-waiting: install-stores
test-extended: NEXTEST += --run-ignored only
test-cluster test-extended test-waiting: export TICKETCD_TEST_RELEASES ?= $(shell find $(CURDIR)/$(RELEASES)/etcd -name etcd -type f 2>/dev/null | paste -sd, -)

# Runs on a real Kubernetes cluster, which lives in namespaces of its own. It needs root, and the programs that tools/several-nodes names.
test-kubernetes: build
	$(NEXTEST) --test kubernetes --no-run
	tools/several-nodes $(TICKETCD) "$$($(TICKETCD) etcd install $(ETCD_GOOD))" $(NEXTEST) --test kubernetes $(TESTS)

# Every stage, one after the other. The tests that mix releases find them through TICKETCD_TEST_RELEASES.
test-all:
	$(MAKE) test
	$(MAKE) --old-file=build test-verify releases
	$(MAKE) test-ignored test-fuzz test-cluster test-extended test-waiting test-load test-docker test-seeded test-kubernetes

# This builds the program too.
build-tests:
	$(CARGO) test --locked --lib --test '*' --no-run

# The tests switch on more features of some dependencies. With --examples, Cargo selects those features here too, so that the tests reuse
# this build instead of compiling the program again.
build:
	$(CARGO) build --locked --workspace --bin ticketcd --examples

# The screens that snapshot tests hold; review the difference before you commit it.
snapshots:
	INSTA_UPDATE=always $(CARGO) test --locked --test it -- screens stored_

# Random scenarios on the newest known-good release, for 20 minutes: HUNT_FLAGS="--seed 7 --runs 50" for others.
hunt: build
	$(TICKETCD) etcd install $(ETCD_GOOD)
	$(TICKETCD) hunt --etcd $(ETCD_GOOD) $(HUNT_FLAGS)

# `verify` on etcd with each of the bugs of tests/seeded-etcd in turn; BUGS="no-fsync put-not-applied" for some of them. It needs Go.
seeded-bugs: build
	tools/seeded-bugs $(TICKETCD) target/seeded-bugs $(BUGS)

# How much of etcd's source `verify` and `rehearse` execute. It needs Go and Python.
etcd-coverage: build
	tools/etcd-coverage $(TICKETCD) target/etcd-coverage

# The newest known-good release for the tests, and a known-bad one whose bug the tests must detect.
etcd: build
	$(TICKETCD) etcd install $(ETCD_GOOD)
	$(TICKETCD) etcd install $(ETCD_BAD)

# Coverage-guided tests of the parsers that docs/reference/security.md lists, one after the other; FUZZ_TARGETS="events endpoint" for some of them. They are
# built apart, with a C++ compiler and the same Rust, into fuzz/target.
FUZZ_SECONDS ?= 60
fuzz:
	FUZZ_SECONDS=$(FUZZ_SECONDS) fuzz/run.sh $(FUZZ_TARGETS)

# The releases of etcd that `test-verify`, `releases` and the tests on clusters use. They have a cache of their own, so that they don't change
# which etcd other runs take by default.
RELEASES = target/releases
OLDER_LINES = 3.5 3.6
NEWEST_LINE = 3.7
RELEASE_LINES = $(OLDER_LINES) $(NEWEST_LINE)
# SCENARIO@LINE. The newest line gets the scenarios that the suite lacks.
OLDER_RUNS = $(addprefix api@,$(OLDER_LINES))
NEWEST_RUNS = kubernetes@$(NEWEST_LINE) holds@$(NEWEST_LINE)
RELEASE_RUNS = $(OLDER_RUNS) $(NEWEST_RUNS)
# What `verify` switches on for its runs: etcd's assertions, and the checks of Raft, the WAL and availability.
AS_IN_VERIFY = --set cluster.assertions=true --set cluster.record_protocol=true --set cluster.check_availability=true
# No release of etcd has fixed this one, and the scenario kubernetes meets it now and then. When the waiver expires, look whether one has.
WAIVED = known=[{issue="etcd/prev-kv-at-creation",check="watch",until="2027-06-30"}]
test-verify releases install-releases install-stores release-scenarios release-rehearsal: export TICKETCD_CACHE = $(CURDIR)/$(RELEASES)
install-releases: build
	for line in $(RELEASE_LINES); do $(TICKETCD) etcd install $$line || exit; done

# The tests also need kine and etcd 3.4, which Go does not build. This release is in Debian.
install-stores: install-releases
	$(TICKETCD) etcd install 3.4.23
	tools/kine target/tmp

# `verify` with its shortest budget on the newest release, and the scenarios that the suite lacks.
test-verify: install-releases
	rm -rf $(RELEASES)/runs
	tools/must-pass $(RELEASES)/runs/verify $(TICKETCD) verify --etcd $(NEWEST_LINE) --seed 1 --budget 150s
	$(MAKE) --jobs 2 --output-sync $(NEWEST_RUNS)

# The whole of `verify` on the newest release, one scenario on each older line, and an upgrade through all of them.
releases: install-releases
	rm -rf $(RELEASES)/runs
	tools/must-pass $(RELEASES)/runs/verify $(TICKETCD) verify --etcd $(NEWEST_LINE) --seed 1 $(VERIFY_FLAGS)
	@# A missed situation does not change the verdict, and these are what their runs exist for.
	grep -q '"inherited_backlog"' $(RELEASES)/runs/verify/backlog/result.json
	grep -q '"snapshot_with_members"' $(RELEASES)/runs/verify/missed-membership/result.json
	$(MAKE) --jobs 3 --output-sync release-rehearsal release-scenarios

release-scenarios: $(OLDER_RUNS)

.PHONY: $(RELEASE_RUNS)
$(OLDER_RUNS): RUN_FLAGS = $(AS_IN_VERIFY)
$(RELEASE_RUNS):
	$(TICKETCD) run $(subst @, --etcd ,$@) --seed 1 --set '$(WAIVED)' $(RUN_FLAGS) --out $(RELEASES)/runs/$@

# It waits for members to shut down most of the time, so it can run beside the scenarios.
release-rehearsal:
	$(TICKETCD) rehearse --from 3.5 --to 3.7 --seed 1 --out $(RELEASES)/runs/rehearsal

# --all-targets would leave out the tests that have `test = false`, so the targets are listed. --benches includes the unit tests.
LINT_FLAGS = --locked --workspace --features parquet,ticketcd-fuzz/targets
check:
	$(CARGO) fmt --all --check
	$(CARGO) clippy $(LINT_FLAGS) --lib --bins --examples --benches --test '*' -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(CARGO) doc $(LINT_FLAGS) --no-deps --lib --examples

# Whether the Rust code compiles for macOS, on any system; CI does not run it.
# Nothing is linked or run, so `true` stands in for the C compiler.
check-macos:
	rustup target add aarch64-apple-darwin
	CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true SDKROOT=/ $(CARGO) clippy --locked --workspace --exclude ticketcd-fuzz --target aarch64-apple-darwin -- -D warnings

format:
	$(CARGO) fmt --all

# The published schemas and the reference of scenario files; a test compares them with the types.
schemas: build
	$(TICKETCD) schema scenario > docs/scenario.schema.json
	$(TICKETCD) schema reference > docs/reference/scenario-reference.md
	$(TICKETCD) schema result > docs/result.schema.json
	$(TICKETCD) schema capacity > docs/capacity.schema.json
	$(TICKETCD) schema matrix > docs/matrix.schema.json
	$(TICKETCD) schema comparison > docs/comparison.schema.json
	$(TICKETCD) schema hunt > docs/hunt.schema.json
	$(TICKETCD) schema canary > docs/canary.schema.json

# The reference of anomalies, from synthetic runs; a test compares it with the program's output.
anomalies: build
	$(TICKETCD) history anomalies > docs/reference/checks.md

# Prints how checking time grows with the history, and plots it in target/performance.svg. It takes some minutes and 2 GB in /tmp.
figures:
	mkdir -p target
	$(CARGO) run --locked --profile dist -p ticketcd-synth --example growth -- 7 target/performance.svg

# The tables of docs/reference/performance.md: ticketcd beside etcd's `benchmark` and `etcdctl`, and at two sizes. It takes half an hour.
bench-compare: target/dist/ticketcd
	$< etcd install $(ETCD_GOOD)
	TICKETCD=$(CURDIR)/$< DOCUMENT=$(CURDIR)/docs/reference/performance.md $(CARGO) bench --locked --profile dev --bench features

# reports/hot-ticket, in about 18 minutes after the build, on an idle machine. It needs Python with pip, which installs matplotlib.
# PART=distance measures only the distance between members again.
study: target/dist/ticketcd
	python3 -m pip install --quiet --upgrade --target target/study/python 'matplotlib==3.11.*'
	rm -rf target/study/runs
	PYTHONPATH=target/study/python python3 reports/hot-ticket/study.py $< target/study/runs $(PART)

# The samples of output in the documentation; SAMPLES="sale verify" for some of them.
samples: target/dist/ticketcd
	tools/samples $< $(SAMPLES)

# The two runs that are under version control, for readers who do not run anything: one that passes, one that fails.
example: build
	$(TICKETCD) etcd install $(ETCD_GOOD)
	rm -rf $(EXAMPLES)/pass $(EXAMPLES)/violation
	$(TICKETCD) run $(EXAMPLES)/pass.toml --seed 1 --etcd $(ETCD_GOOD) --expect pass --out $(EXAMPLES)/pass
	$(TICKETCD) run $(EXAMPLES)/violation.toml --seed 1 --etcd $(ETCD_GOOD) --expect violation:oversell --out $(EXAMPLES)/violation

# What is given to people who do not compile: binary, completions, manual pages and documentation in one archive, and its checksum.
dist: $(DIST_BINARY)
	deploy/dist.sh $(DIST_BINARY) dist

target/dist/ticketcd:
	$(CARGO) build --locked --profile dist --package ticketcd

clean:
	$(CARGO) clean
	rm -rf dist

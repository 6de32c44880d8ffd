# Oxkeeper. `make help` lists the targets.

# The make of macOS ignores .SHELLFLAGS.
SHELL := bash -euo pipefail
.DEFAULT_GOAL := help

TARGET := $(abspath $(or $(CARGO_TARGET_DIR),target))

# The binary that is shipped and benchmarked.
RELEASE := $(TARGET)/release/oxkeeper

# Builds in a third of the time by skipping LTO across crates. Used for experiments and for the budgets.
QUICK := $(TARGET)/quick/oxkeeper

# The targets that `make help` lists first.
MAIN_TARGETS := run check test test-full build

.PHONY: help
help:
	@awk -v main="$(MAIN_TARGETS)" -F ':.*## ' ' \
	    /^##@ / { group = substr($$0, 5); if (!(group in text)) { order[++count] = group; text[group] = "" } } \
	    /^[a-z-]+:.*## / { line[$$1] = sprintf("make %-24s %s\n", $$1, $$2) } \
	    /^[a-z-]+:.*## / && !index(" " main " ", " " $$1 " ") { text[group] = text[group] line[$$1] } \
	    END { for (i = 1; i <= split(main, names, " "); i++) printf "%s", line[names[i]]; \
	        for (i = 1; i <= count; i++) printf "\n%s:\n%s", order[i], text[order[i]] }' $(MAKEFILE_LIST)

##@ Building and running

.PHONY: build
build: ## build the optimized release binary in target/release
	cargo build --release --locked -p oxkeeper

.PHONY: quick
quick: ## build a less optimized binary faster, in target/quick
	cargo build --profile quick --locked -p oxkeeper

.PHONY: run-binary
run-binary:
	cargo build --profile quick --config .cargo/run.toml --locked --no-default-features -p oxkeeper

.PHONY: run
run: run-binary ## build and run a server on port 2181 with data in ./data, and its web console
	. bin/console-flags.sh; console_flags 8080; exec $(QUICK) serve "$${CONSOLE_FLAGS[@]}"

.PHONY: ensemble
ensemble: run-binary ## build and run three servers on ports 2181 to 2183 with data in ./data/ensemble, and their web consoles
	OXKEEPER_BIN=$(QUICK) exec bin/ensemble.sh

##@ Testing

.PHONY: fetch
fetch: ## download the dependencies of the full tier: Apache ZooKeeper, clients, a browser and tools
	compat-tests/fetch.sh

# Skips jemalloc, which is slow to build.
ALL := --locked --workspace --no-default-features

# The tests that read the manual, apart from the suite test_servers. DOCS=no skips these and that suite.
DOC_TESTS := manual:: documented reference_page ox-check::references ox-check::terminology in_the_threat_model \
    packages::unpacked_tarball release::windows_checkout_is release::candidate
SKIPPED_TESTS := $(if $(filter no,$(DOCS)),$(DOC_TESTS) test_servers::)

# The test runner. Its schedule.txt assigns the tests to tiers.
PROGRAMS := $(TARGET)/test-programs.json
OX_TEST = $(TARGET)/debug/ox-test --programs $(PROGRAMS) $(SKIPPED_TESTS:%=--skip %)
RUN_TESTS = $(OX_TEST) $(OX_LANES:%=--test-threads %)
# Runs full-length tests one at a time, and shows their output.
RUN_SUITES = $(OX_TEST) --nocapture --timeout 28800 --test-threads $(or $(OX_LANES),1)

# Builds the tests, the runner and the server under test, with assertions and overflow checks.
.PHONY: test-programs
test-programs:
	@mkdir -p $(TARGET)
	cargo test $(ALL) --no-run --message-format=json-render-diagnostics >$(PROGRAMS).$$$$; \
	    mv $(PROGRAMS).$$$$ $(PROGRAMS)

.PHONY: lint
lint:
	cargo fmt --all --check
	cargo clippy $(ALL) --all-targets -- -D warnings

# Checks the documentation comments.
.PHONY: rustdoc
rustdoc:
	RUSTDOCFLAGS="-D warnings" cargo doc $(ALL) --no-deps --document-private-items

.PHONY: check
check: lint test-programs ## run the formatting check, lints, crate tests and stored simulator plans
	$(RUN_TESTS) --tier check

# A pipeline downloads during the build, and keeps both in reach of an interrupt.
SUBMAKE := $(MAKE) --no-print-directory
.PHONY: test
test: ## run the crate tests, and short scenarios with real servers, the Java client, kazoo and Apache ZooKeeper
	compat-tests/fetch.sh --basic >&2 | $(SUBMAKE) test-programs
	$(RUN_TESTS) --tier check,test

.PHONY: test-full
test-full: test ## also run the lints, the doctests and a short form of every suite
	$(MAKE) --no-print-directory test-rest

.PHONY: test-rest
test-rest: ## run only what `make test-full` adds to `make test`
	compat-tests/fetch.sh >&2 | $(SUBMAKE) lint quick rustdoc test-programs
	cargo test $(ALL) --doc --quiet
	cargo clippy --locked -p ox-client -- -D warnings
	OX_BUDGET_BIN=$(QUICK) $(RUN_TESTS) --tier full

.PHONY: test-docs
test-docs: test-programs fetch ## check the manual's links, terms, generated pages and command blocks
	$(RUN_TESTS) $(DOC_TESTS)

.PHONY: test-only
test-only: test-programs ## run the tests whose names contain a string, and show their output; ONLY=faults::power
	$(RUN_TESTS) --nocapture $(or $(ONLY),$(error set ONLY to a part of a test name))

.PHONY: fix
fix: ## format the code and apply clippy's suggestions
	cargo fmt --all
	cargo clippy --workspace --all-targets --fix --allow-dirty --allow-staged

.PHONY: advisories
advisories: fetch ## check dependencies against the RustSec advisory database (needs network access)
	PATH="$$PATH:$(abspath $(or $(OX_CACHE),.cache))/cargo-deny/bin" cargo-deny --locked check advisories

##@ Full-length compatibility suites

# Settings for the full-length compatibility tests.
FULL := OX_KILL9_ROUNDS=200 OX_FAILOVERS=50 OX_MIXED=full OX_TLS=full OX_ROLLINGS=3 OX_STEPS_PER_RESTART=1 \
    OX_RECONFIGS=20 OX_RESTORES=50 OX_MATRIX=$(or $(OX_MATRIX),full) OX_PEERS=full OX_RUNBOOKS=full \
    OX_FLOOD_SECONDS=60 OX_FLOOD_SESSIONS=3000 OX_MEMBERSHIP_SEEDS=20 OX_PREFERRED_LEADER=full OX_SHARING_ROUNDS=200
# Suites whose full-length form needs downloads beyond `make fetch`.
FETCHED_APART := collectors matrix peers

# The rows that the suites write for the tables of compat-tests/results.md.
RESULTS := $(or $(OX_RESULTS),$(TARGET)/compat-results)

.PHONY: compat
compat: test-programs $(if $(filter-out flow memory pressure packages instructions growth,$(PART)),,quick)
compat: ## run the full compatibility tests; PART=<suite> selects one suite, and ONLY=<text> some of its tests
	rm -rf $(RESULTS)$(PART:%=/%)
	compat-tests/fetch.sh $(if $(PART),$(filter $(FETCHED_APART),$(PART)),$(FETCHED_APART))
	$(FULL) OX_BUDGET_BIN=$(QUICK) \
	    $(RUN_SUITES) $(if $(PART),--suite $(PART),--tier test,full) $(ONLY)

.PHONY: compat-docs
compat-docs: ## write the last results of the client and application suites to compat-tests/results.md
	compat-tests/docs.sh $(RESULTS) compat-tests/results.md

.PHONY: compat-sequences
compat-sequences: SEEDS := 300
compat-sequences: OX_LANES ?= $(or $(OX_CLUSTERS),4)
compat-sequences: test-programs fetch ## run random operator actions on real servers and replay them on Apache; SEEDS=300, FIRST=1
	OX_SEQUENCES=$(SEEDS) OX_SEED=$(FIRST) $(RUN_SUITES) runbooks::random_sequences

# The commit of 0.8, from which a running ensemble can be upgraded, and to which it can be rolled back.
LATEST_RELEASE := f58da443
RELEASED_BIN := $(TARGET)/oxkeeper-$(LATEST_RELEASE)

$(RELEASED_BIN): $(TARGET)/oxkeeper-%:
	mkdir -p $@-source
	git archive $* | tar -x -C $@-source
	cd $@-source && cargo build --locked --no-default-features -p oxkeeper --target-dir target
	cp $@-source/target/debug/oxkeeper $@
	rm -rf $@-source

.PHONY: compat-commands
compat-commands: test-programs $(RELEASED_BIN) ## compare every subcommand and script with the previous release; ONLY=healthy
	OX_RELEASED_BIN=$(RELEASED_BIN) OX_RELEASED_COMMIT=$(LATEST_RELEASE) \
	    $(RUN_TESTS) previous_release::$(ONLY:%=compared_%)

.PHONY: compat-upgrade
compat-upgrade: OX_LANES ?= $(or $(OX_CLUSTERS),4)
compat-upgrade: compat-commands fetch ## run compat-commands, and test a rolling upgrade from the previous release under load, and a rollback
	OX_RELEASED_BIN=$(RELEASED_BIN) \
	    $(RUN_SUITES) runbooks::upgrade:: catch_up::released events::released vulnerabilities::released

# These releases of Hadoop, HBase and other applications need the security manager, which Java 24 removed.
WITH_JAVA_17 := PATH="$(abspath $(or $(OX_CACHE),.cache))/jdk-17/lib/jvm/bin:$$PATH"

.PHONY: compat-apps
compat-apps: export OX_APPS := $(or $(APP),yes)
compat-apps: export APACHE := $(or $(APACHE),3.9.5)
compat-apps: test-programs ## run real applications on Oxkeeper and Apache ensembles (about an hour); APP=hbase selects one
	compat-tests/fetch.sh apps
	trap 'compat-tests/docs.sh $(RESULTS)' EXIT; \
	    $(WITH_JAVA_17) $(RUN_SUITES) --suite apps $(ONLY)

.PHONY: compat-failover
compat-failover: ROUNDS := 100
compat-failover: export OXKEEPER_BIN := $(RELEASE)
compat-failover: build test-programs ## measure the effect of leader changes on real clients, with Oxkeeper and Apache; ROUNDS=100
	compat-tests/fetch.sh failover
	for server in oxkeeper apache; do \
	    OX_SERVER=$$server OX_LEADER_CHANGES=$(ROUNDS) $(RUN_SUITES) --suite failover; \
	done

.PHONY: compat-degraded
compat-degraded: SCHEDULES := 100
compat-degraded: OX_LANES ?= 4
compat-degraded: $(if $(OXKEEPER_BIN),,quick) test-programs
compat-degraded: ## compare Oxkeeper with Apache under the same network, pause, disk and DNS faults (needs root); ONLY=situation_burst, SCHEDULES=100, FIRST=1, OXKEEPER_BIN=<file>
	compat-tests/fetch.sh --basic failover
	@echo "| Situation | Server | Group | Library | Holders | Lost locks | Lost sessions | Abandoned | Overlaps | Longest overlap, s | Longest disconnect, s |"
	@echo "| Seed | Ensemble | Load | Fault | Server | Disconnects | Expired | Failed | Write stall, s | Read stall, s | Snapshots | Peak MiB | Disk MiB |"
	OXKEEPER_BIN=$(abspath $(or $(OXKEEPER_BIN),$(QUICK))) OX_SITUATIONS=yes OX_SCHEDULES=$(SCHEDULES) OX_FIRST_SCHEDULE=$(FIRST) \
	    $(RUN_SUITES) $(addprefix degraded::,$(or $(ONLY),situation schedule))

.PHONY: compat-defaults
compat-defaults: BINARY ?= $(RELEASE)
compat-defaults: $(if $(BINARY),,build) test-programs fetch ## run ten minutes of routine maintenance with default settings beside Apache (needs root); BINARY=<file>
	OXKEEPER_BIN=$(abspath $(BINARY)) OX_MAINTENANCE_SECONDS=600 $(RUN_SUITES) --suite defaults

.PHONY: compat-aged
compat-aged: SEEDS := 100
compat-aged: OX_LANES ?= 4
compat-aged: test-programs fetch ## age Apache ensembles with faults and reconfigurations, then migrate them (needs root); SEEDS=100, FIRST=1
	OX_AGED_SEEDS=$(SEEDS) OX_FIRST_AGED=$(FIRST) $(RUN_TESTS) --nocapture --suite aged

.PHONY: compat-fleet
compat-fleet: CLIENTS := 10000
compat-fleet: BINARY ?= $(RELEASE)
compat-fleet: $(if $(BINARY),,build) test-programs ## measure the loss of a fleet of clients, with Oxkeeper and Apache; CLIENTS=10000, BINARY=<file>
	compat-tests/fetch.sh --basic
	for server in oxkeeper apache; do \
	    OX_SERVER=$$server OXKEEPER_BIN=$(abspath $(BINARY)) OX_FLEET_CLIENTS=$(CLIENTS) $(RUN_SUITES) --suite fleet; \
	done

.PHONY: compat-flow
compat-flow: BINARY ?= $(RELEASE)
compat-flow: $(if $(BINARY),,build) test-programs ## test flow control with latency, a shared link and 512 MiB, beside Apache (needs root); ONLY=long_pulsar, BINARY=<file>
	compat-tests/fetch.sh --basic flow
	OX_FLOW=full OXKEEPER_BIN=$(abspath $(BINARY)) OX_BUDGET_BIN=$(abspath $(BINARY)) OX_BENCH_BIN=$(TARGET)/debug/ox-bench \
	    $(RUN_SUITES) --suite flow $(ONLY)

# One line for each compared group: the ratio of Oxkeeper's operations to Apache's.
RATIOS := $(TARGET)/workload-ratios

.PHONY: compat-workloads
compat-workloads: SEEDS := 30
compat-workloads: BINARY ?= $(QUICK)
compat-workloads: OX_LANES ?= 2
compat-workloads: $(if $(BINARY),,quick) test-programs
compat-workloads: ## search for healthy workloads on which Apache is faster, and overloads that only Apache survives (needs root); SEEDS=30, FIRST=1, SEED=n, ONLY=plan_kazoo, BINARY=<file>
	compat-tests/fetch.sh --basic
	: >$(RATIOS)
	trap 'compat-tests/quantiles.sh $(RATIOS)' EXIT; \
	    OXKEEPER_BIN=$(abspath $(BINARY)) OX_BUDGET_BIN=$(abspath $(BINARY)) OX_WORKLOAD_RATIOS=$(RATIOS) \
	    OX_WORKLOADS=$(if $(SEED),1,$(SEEDS)) OX_FIRST_WORKLOAD=$(or $(SEED),$(FIRST)) \
	    $(RUN_SUITES) $(addprefix workloads::,$(if $(SEED),seed,$(or $(ONLY),plan_ $(if $(filter-out 0,$(SEEDS)),seed))))

.PHONY: compat-verdicts
compat-verdicts: SEEDS := 100
compat-verdicts: OX_LANES ?= 24
compat-verdicts: test-programs ## search for wrong verdicts about the next restart (needs root); SEEDS=100, FIRST=1, SEED=n, BINARY=<file>, SCRIPTS=<dir>
	$(if $(BINARY),OXKEEPER_BIN=$(abspath $(BINARY))) $(if $(SCRIPTS),OX_SCRIPTS=$(abspath $(SCRIPTS))) \
	    OX_VERDICTS=$(if $(SEED),1,$(SEEDS)) OX_FIRST_VERDICT=$(or $(SEED),$(FIRST)) $(RUN_SUITES) verdicts::seed

.PHONY: differential
differential: SEEDS := 2000
differential: test-programs fetch ## compare Oxkeeper with Apache on random requests; SEEDS=2000, SEED=n, MODE=ensemble, APACHE=3.10.0
	$(TARGET)/debug/differential --seeds $(SEEDS) --first $(FIRST) $(SEED:%=--seed %) \
	    $(MODE:%=--mode %)

##@ Fault injection, simulation and fuzzing

.PHONY: model
model: ## model-check Zab on a small ensemble, within bounds (slow)
	cargo test --locked --profile quick -p ox-zab --test integration \
	    within_larger_bounds -- --ignored --nocapture --test-threads=1 \
	    | sed -E 's/^test result: .* ([0-9]+ passed); ([0-9]+ failed); ([0-9]+) ignored.*/\1, \2, \3 skipped/'

# The number of rounds for each type of fault in the full-length suite.
FAULTS := OX_ENSEMBLE_KILLS=200 OX_PAUSES=24 OX_PARTITIONS=55 OX_INJECTIONS=100000 \
    OX_MEMBER_INJECTIONS=100000 OX_SLOW_SYNCS=10 OX_SLOW_MEMBERS=12 OX_CLOCK_JUMPS=20 \
    OX_FULL_DISKS=60 OX_FULL_MEMBERS=20 OX_WRITE_BACK_ERRORS=40 OX_CALIBRATIONS=2000 \
    OX_POWER_CUTS=200 OX_ENSEMBLE_POWER_CUTS=60 OX_SATURATED_ROUNDS=11

.PHONY: faults
faults: test-programs ## run the full fault injection suite: kills, partitions, I/O errors, full disks, power loss (needs root)
	$(FAULTS) $(RUN_SUITES) --suite faults

.PHONY: soak
soak: SOAK_SECONDS := 3600
soak: BINARY ?= $(RELEASE)
soak: $(if $(BINARY),,build) test-programs ## check that nothing keeps growing under churn, backups and leader changes; SOAK_SECONDS=3600, BINARY=<file>
	OXKEEPER_BIN=$(abspath $(BINARY)) OX_SOAK_SECONDS=$(SOAK_SECONDS) \
	    $(OX_TEST) --nocapture --timeout $$(($(SOAK_SECONDS) + 600)) soak::resources_stay_level

# The patched copy of the sources, and its build.
MUTANTS := $(TARGET)/mutants

.PHONY: mutants
mutants: ## check that the simulator or a named crate test finds each planted bug; ONLY=M01 selects one
	mkdir -p $(MUTANTS)
	crates/verification/ox-mutant/plant.sh $(MUTANTS)/source
	cd $(MUTANTS)/source && cargo build --profile sim -p ox-sim --target-dir $(MUTANTS)
	$(if $(ONLY),,cd $(MUTANTS)/source && cargo test --workspace --no-default-features --no-run --test 'planted-*' --target-dir $(MUTANTS))
	$(MUTANTS)/sim/ox-sim mutants $(ONLY:%=--only %)

# The number of seeds that `make sim` runs, and the first seed.
SEEDS := 1000
FIRST := 1

.PHONY: sim
sim: ## run the deterministic simulator with fault injection; SEEDS=1000 full-size and as many small runs
	cargo build --profile sim --locked -p ox-sim
	$(TARGET)/sim/ox-sim run --seeds $(SEEDS) --first $(FIRST)

.PHONY: sim-seed
sim-seed: ## replay one simulator run with a trace; SEED=n, and SMALL=yes for a small run
	cargo build --profile sim --locked -p ox-sim
	$(TARGET)/sim/ox-sim seed $(SEED) --trace $(SMALL:%=--small)

##@ Benchmarks

BENCH_FLAGS = --jars $(or $(OX_CACHE),.cache)/jars-3.10.0 --curator-jars $(or $(OX_CACHE),.cache)/clients/curator-5.9.0 \
    --data $(TARGET)/bench $(ONLY:%=--only %) $(BASELINE:%=--baseline %) $(AGAINST:%=--against %)

# Built together, ox-bench reuses the server's dependencies. It must enable no additional features in them,
# or the server would differ from that of `make build`.
BENCH_PACKAGES := --locked -p oxkeeper -p ox-bench

.PHONY: bench
bench: ## compare with Apache ZooKeeper and check for regressions (slow); ONLY=clients,tls, BASELINE=<binary>, AGAINST=tuned
	compat-tests/fetch.sh failover
	cargo build --release $(BENCH_PACKAGES)
	$(TARGET)/release/ox-bench --server $(RELEASE) $(BENCH_FLAGS)
	$(if $(ONLY),,$(MAKE) --no-print-directory bench-latency)

.PHONY: bench-latency
bench-latency: BINARY ?= $(RELEASE)
bench-latency: $(if $(BINARY),,build) test-programs fetch ## check the latency budgets under floods and abusive clients; BINARY=<file>
	OX_LATENCY_BUDGETS=yes OXKEEPER_BIN=$(abspath $(BINARY)) OX_BUDGET_BIN=$(abspath $(BINARY)) $(RUN_SUITES) \
	    flood:: pressure:: console::slow_and_oversized tls::stalled_handshakes differential::sessions_expire \
	    clients::idle_session metrics::paused_log_reader flow::dead_client

.PHONY: bench-network
bench-network: BINARY ?= $(RELEASE)
bench-network: BENCH ?= $(TARGET)/release/ox-bench
bench-network: ROUND_MS := 2000
bench-network: test-programs ## compare five workloads and bursts of large writes with Apache, with latency between members and slow syncs (needs root); BINARY=<file>, BENCH=<ox-bench>, ROUND_MS=2000
	compat-tests/fetch.sh --basic flow
	$(if $(filter $(TARGET)/release/%,$(BINARY) $(BENCH)),cargo build --release $(BENCH_PACKAGES))
	OX_FLOW=full OX_FIGURE_ROUND_MS=$(ROUND_MS) OXKEEPER_BIN=$(abspath $(BINARY)) OX_BENCH_BIN=$(abspath $(BENCH)) \
	    $(RUN_SUITES) flow::long_figures

.PHONY: bench-quick
bench-quick: ## run one short round of the main benchmarks with the quick build (about 3 minutes)
	compat-tests/fetch.sh failover
	cargo build --profile quick $(BENCH_PACKAGES)
	$(TARGET)/quick/ox-bench --server $(QUICK) --quick $(BENCH_FLAGS)

# Targets for packages, images, test servers and Kerberos.
include $(wildcard docker/*.mk docker/*/*.mk crates/*/*.mk crates/*/*/*.mk)

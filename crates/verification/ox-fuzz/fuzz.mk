##@ Fault injection, simulation and fuzzing

# Inputs that reach new code accumulate here across runs and checkouts.
FUZZ_CORPUS ?= $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/oxkeeper/fuzz

# Edge counters and comparison tracing guide libFuzzer. An explicit --target keeps them out of build scripts.
FUZZ_HOST = $(shell rustc --print host-tuple)
FUZZ_RUSTFLAGS := -Cpasses=sancov-module \
    $(addprefix -Cllvm-args=-sanitizer-coverage-,level=3 inline-8bit-counters pc-table trace-compares)

.PHONY: fuzz
fuzz: ## fuzz the parsers with libFuzzer (needs a C++ compiler); FUZZ_SECONDS=60 per target, FUZZ_SEED=1, ONLY="export backup", FUZZ_CORPUS=<dir>
	RUSTFLAGS="$(FUZZ_RUSTFLAGS)" cargo build --locked --profile fuzz -p ox-fuzz --features libfuzzer --target $(FUZZ_HOST)
	$(TARGET)/$(FUZZ_HOST)/fuzz/ox-fuzz --seconds $(or $(FUZZ_SECONDS),60) --seed $(or $(FUZZ_SEED),1) \
	    --corpus "$(FUZZ_CORPUS)" $(ONLY:%=--target %)

# Building and testing for macOS (docs/reference/platforms.md).

##@ Testing

MACOS := aarch64-apple-darwin

# The benchmarks, the test runner and the compatibility tests need Linux: epoll, /proc and GNU tools.
PORTABLE := --locked --workspace --exclude ox-bench --exclude ox-test --exclude compat-tests --exclude differential

# Nothing is linked, so `true` stands in for the C compiler, which would need Apple's SDK.
.PHONY: check-macos
check-macos: ## check that the crates and their tests compile for macOS; skipped without that target's standard library
	@if [ ! -d "$$(rustc --print target-libdir --target $(MACOS))" ]; then \
	    echo "test check-macos ... skipped: no standard library for $(MACOS) (rustup target add $(MACOS))"; \
	else \
	    CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true \
	        cargo check $(PORTABLE) --all-targets --target $(MACOS) --target-dir $(TARGET)/macos; \
	fi

.PHONY: test-portable
test-portable: ## run the tests that do not need Linux; use this instead of `make test` on macOS
	cargo test $(PORTABLE) --no-default-features --no-fail-fast

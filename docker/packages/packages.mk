# `make dist`: everything that users get, from the one version in Cargo.toml.

VERSION := $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' Cargo.toml)
DIST := $(TARGET)/dist
DIST_BUILD := $(TARGET)/dist-build

# `make dist DIST_PROFILE=quick DIST_ARCHES=x86_64` is for trying things out.
DIST_PROFILE := release
DIST_ARCHES := x86_64 aarch64

# Runs a script of this folder for each binary that could be built.
pack = for arch in $(DIST_ARCHES); do [ ! -e $(DIST_BUILD)/$$arch/oxkeeper ] || \
    docker/packages/$(1).sh $(DIST_BUILD)/$$arch/oxkeeper $$arch $(VERSION) $(2); done

.PHONY: dist
dist: ## makes tarballs, packages, images, the chart and the servers for tests, in target/dist
	rm -rf $(DIST) $(DIST_BUILD)/*/oxkeeper
	$(MAKE) dist-tarball dist-packages dist-images dist-chart dist-test-servers
	docker/packages/checksums.sh $(DIST)

.PHONY: dist-binaries
dist-binaries:
	docker/packages/binaries.sh $(TARGET) $(DIST_PROFILE) $(DIST_BUILD) $(DIST_ARCHES)

.PHONY: dist-tarball
dist-tarball: dist-binaries ## only the tarballs
	$(call pack,tarball,$(DIST))

.PHONY: dist-packages
dist-packages: dist-binaries ## only the .deb and the .rpm
	$(call pack,deb,$(DIST))
	$(call pack,rpm,$(DIST))

.PHONY: dist-mirror
dist-mirror: APACHE ?= 3.10.0
dist-mirror: dist-binaries ## the tarball under the names that roles ask Apache for, in target/mirror; APACHE=3.10.0
	$(call pack,tarball,$(TARGET)/mirror/$$arch/zookeeper-$(APACHE) apache-zookeeper-$(APACHE)-bin)

.PHONY: compat-packages
compat-packages: dist-tarball dist-packages ## installs, upgrades and removes them on fresh systems (root)
	compat-tests/fetch.sh packages
	OX_DIST=$(DIST) OXKEEPER_BIN=$(DIST_BUILD)/$$(uname -m)/oxkeeper \
	    cargo test --locked -p compat-tests --test packages 2>&1 | tee $(RESULTS)
	@compat-tests/summary.sh $(RESULTS)

# `make dist`: all release artifacts, versioned from Cargo.toml.

##@ Packaging and deployment

VERSION := $(shell sed -n 's/^version = "\(.*\)"$$/\1/p' Cargo.toml)
DIST := $(TARGET)/dist
DIST_BUILD := $(TARGET)/dist-build

# For a fast trial build: `make dist DIST_PROFILE=quick DIST_ARCHES=x86_64`.
DIST_PROFILE := release
DIST_ARCHES := x86_64 aarch64
# A binary for the host architecture to package instead of building any.
DIST_BINARY :=

# Runs a packaging script for each architecture whose binary was built.
pack = for arch in $(DIST_ARCHES); do [ ! -e $(DIST_BUILD)/$$arch/oxkeeper ] || \
    docker/packages/$(1).sh $(DIST_BUILD)/$$arch/oxkeeper $$arch $(VERSION) $(2); done

.PHONY: dist
dist: ## build the tarballs, packages, images, Helm chart, test servers, crates and SBOMs in target/dist
	rm -rf $(DIST) $(DIST_BUILD)/*/oxkeeper
	$(MAKE) dist-tarball dist-packages dist-images dist-chart dist-test-servers dist-crates dist-sbom
	docker/packages/checksums.sh $(DIST)

.PHONY: dist-binaries
dist-binaries:
ifeq ($(DIST_BINARY),)
	docker/packages/binaries.sh $(TARGET) $(DIST_PROFILE) $(DIST_BUILD) $(DIST_ARCHES)
else
	install -CD $(DIST_BINARY) $(DIST_BUILD)/$$(uname -m)/oxkeeper
	find $(DIST_BUILD) -name oxkeeper ! -path "$(DIST_BUILD)/$$(uname -m)/*" -delete
endif

.PHONY: dist-tarball
dist-tarball: dist-binaries ## build only the tarballs
	$(call pack,tarball,$(DIST))

.PHONY: dist-packages
dist-packages: dist-binaries ## build only the .deb and .rpm packages
	$(call pack,deb,$(DIST))
	$(call pack,rpm,$(DIST))

.PHONY: dist-mirror
dist-mirror: APACHE ?= 3.10.0
dist-mirror: dist-binaries ## build the tarball under Apache's mirror file names, in target/mirror; APACHE=3.10.0
	$(call pack,tarball,$(TARGET)/mirror/$$arch/zookeeper-$(APACHE) apache-zookeeper-$(APACHE)-bin)

# A binary of the previous release to package instead of building one.
PREVIOUS_BINARY :=
PREVIOUS_DIST := $(TARGET)/dist-$(LATEST_RELEASE)

$(PREVIOUS_DIST):
	docker/packages/previous.sh $(LATEST_RELEASE) $@ $(PREVIOUS_BINARY)

.PHONY: compat-packages
compat-packages: test-programs dist-tarball dist-packages $(PREVIOUS_DIST) ## test package installation, removal and upgrade from the previous release (needs root)
	compat-tests/fetch.sh packages
	OX_BUDGET_BIN=$(DIST_BUILD)/$$(uname -m)/oxkeeper \
	    OX_DIST=$(DIST) OX_PREVIOUS_DIST=$(PREVIOUS_DIST) OXKEEPER_BIN=$(DIST_BUILD)/$$(uname -m)/oxkeeper \
	    $(RUN_SUITES) --suite packages $(ONLY)

# Needs no further build, and therefore omits the tests that require a static binary.
.PHONY: compat-packages-short
compat-packages-short: quick $(RELEASED_BIN) ## test the packages with the quick build, on Debian 12 only (needs root)
	rm -rf $(TARGET)/dist-short
	$(SUBMAKE) compat-packages DIST=$(TARGET)/dist-short/files DIST_BUILD=$(TARGET)/dist-short/build DIST_BINARY=$(QUICK) \
	    PREVIOUS_DIST=$(TARGET)/dist-short-$(LATEST_RELEASE) PREVIOUS_BINARY=$(RELEASED_BIN) \
	    ONLY="deb_lifecycle_on_debian_12 previous_release debian_packages member_is_ready migration_rejects"

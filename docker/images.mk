# Container images and the Helm chart.

##@ Packaging and deployment

.PHONY: dist-images
dist-images: dist-binaries ## build only the two container images (needs root and podman)
	$(call pack,../image/dist,$(DIST))

.PHONY: dist-chart
dist-chart: ## build only the Helm chart
	docker/helm.sh package docker/chart --version $(VERSION) --app-version $(VERSION) --destination $(DIST)

.PHONY: compat-images
compat-images: test-programs quick ## build the images, then test them and the chart's pods (needs root; installs podman)
	compat-tests/fetch.sh images
	OX_CONTAINERS=yes OXKEEPER_BIN=$(QUICK) $(RUN_SUITES) --suite images,chart

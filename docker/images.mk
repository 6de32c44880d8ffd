# The images and the chart.

.PHONY: dist-images
dist-images: dist-binaries ## only the two images, for this machine's architecture (root, podman)
	docker/image/dist.sh $(DIST_BUILD)/$$(uname -m)/oxkeeper $(VERSION) $(DIST)

.PHONY: dist-chart
dist-chart: ## only the Helm chart
	docker/helm.sh package docker/chart --version $(VERSION) --app-version $(VERSION) --destination $(DIST)

.PHONY: compat-images
compat-images: quick ## builds the images, and runs them and the chart's pods (root; installs podman)
	compat-tests/fetch.sh images
	OX_CONTAINERS=yes cargo test --locked -p compat-tests --no-fail-fast --test images --test chart 2>&1 | \
	    tee $(RESULTS)
	@compat-tests/summary.sh $(RESULTS)

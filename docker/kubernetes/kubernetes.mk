# The Helm chart on a real Kubernetes cluster.

##@ Packaging and deployment

# The binaries in the images under test. Either is built unless it is given.
KUBERNETES_BIN := $(QUICK)
KUBERNETES_PREVIOUS_BIN := $(RELEASED_BIN)

.PHONY: compat-kubernetes
compat-kubernetes: ## test the Helm chart on a single-node Kubernetes cluster (needs root; installs containerd); ONLY=scaling, JOBS=3
compat-kubernetes: $(if $(filter $(QUICK),$(KUBERNETES_BIN)),quick) $(KUBERNETES_PREVIOUS_BIN)
	compat-tests/fetch.sh kubernetes
	docker/kubernetes/run.sh --binary $(KUBERNETES_BIN) --previous-binary $(KUBERNETES_PREVIOUS_BIN) \
	    --previous-commit $(LATEST_RELEASE) --logs $(TARGET)/kubernetes-logs/$(LATEST_RELEASE) --jobs $(or $(JOBS),3) $(ONLY)

# shellcheck shell=bash disable=SC2154 # fetch.sh sources this, and sets here, cache and log
# What the suite `chart` needs: helm, and a reader of the YAML that it renders.

"$here/../docker/helm.sh" version >>"$log" 2>&1 || missing helm "docker/helm.sh failed"
debian pyyaml python3-yaml PyYAML

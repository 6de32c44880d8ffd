#!/usr/bin/env bash
# Runs helm from the cache folder. The first call puts it there: the machine's own, else that of
# conda-forge, else one that Go builds.
set -euo pipefail
version=4.2.0
folder=$(realpath -m "${OX_CACHE:-$(dirname "$0")/../.cache}/helm")

if [ ! -x "$folder/bin/helm" ]; then
    rm -rf "$folder"
    if own=$(command -v helm); then
        mkdir -p "$folder/bin"
        ln -s "$own" "$folder/bin/helm"
    elif ! { command -v micromamba && micromamba create -y -q -p "$folder" -c conda-forge "kubernetes-helm=$version"; } &&
        ! { command -v go && GOBIN=$folder/bin go install "helm.sh/helm/v4/cmd/helm@v$version"; }; then
        echo "helm is not in PATH, and could not be installed with micromamba or Go."
        exit 1
    fi >&2
fi
exec "$folder/bin/helm" "$@"

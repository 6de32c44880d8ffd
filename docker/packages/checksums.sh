#!/usr/bin/env bash
# Writes SHA256SUMS for all files in a folder, and lists them with their sizes.
set -euo pipefail
cd "$1"
find . -type f ! -name SHA256SUMS -printf '%P\0' | LC_ALL=C sort -z | xargs -0r sha256sum -- >SHA256SUMS
find . -type f -printf '%12s  %P\n' | LC_ALL=C sort -k2

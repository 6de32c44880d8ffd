#!/usr/bin/env bash
# A failed download fails `fetch.sh` in CI only. The downloads are stubs.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

mkdir -p fetch/gate
echo : >fetch/gate/none.sh
echo 'missing "a tool" "the download failed"' >fetch/failing.sh
echo : >fetch/working.sh
sed -E 's/^(jars|own_jars|venv|debian|c_secure)\(\) \{/& return;/' "$root/compat-tests/fetch.sh" >fetch.sh
export OX_CACHE=$work/cache

CI=true bash fetch.sh working
CI=true assert_fails_with "a tool not available" bash fetch.sh failing working
CI="" bash fetch.sh failing

# Read by fetch.sh: a browser, and what checks the pages of the console.
# shellcheck shell=bash disable=SC2154 # here, cache and log are fetch.sh's

# With the packages that it needs and this system lacks.
browser() {
    filled browser chromium && return
    command -v apt-get >/dev/null || { missing Chromium "not a Debian system"; return; }
    local lacking
    # An old or empty package list is brought up to date once.
    lacking=$(lacking_for_browser) || { apt-get update >>"$log" 2>&1; lacking=$(lacking_for_browser); }
    if [ -z "$lacking" ]; then
        mkdir -p "$cache/browser/root"
    else
        debian browser "$lacking" Chromium
    fi
    [ -d "$cache/browser/root" ] && stamp browser chromium
}

lacking_for_browser() {
    set -o pipefail
    apt-get -s install --no-install-recommends chromium fonts-dejavu-core 2>>"$log" |
        awk '/^Inst/ { print $2 }'
}

page_checks() {
    local want
    want=$(cat "$here/drivers/console/package-lock.json")
    filled console "$want" && return
    command -v npm >/dev/null || { missing "the console test tools" "no npm in PATH"; return; }
    echo "fetch: ESLint, TypeScript and Puppeteer"
    rm -rf "${cache:?}/console"
    mkdir -p "$cache/console"
    cp "$here"/drivers/console/package*.json "$cache/console/"
    if (cd "$cache/console" && npm ci --ignore-scripts) >>"$log" 2>&1; then
        stamp console "$want"
    else
        missing "the console test tools" "npm ci failed"
    fi
}

browser
page_checks

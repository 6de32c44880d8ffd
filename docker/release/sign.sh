#!/usr/bin/env bash
# Signs a release with OpenPGP: sign.sh <directory>. It signs each file in the Maven Central bundle,
# then rewrites SHA256SUMS and signs that.
#
# The key is gpg's default key, or the ASCII-armored secret key in OX_SIGNING_KEY, with its passphrase
# in OX_SIGNING_PASSPHRASE.
set -euo pipefail
shopt -s nullglob
here=$(cd "$(dirname "$0")" && pwd)
cd "${1:?usage: sign.sh <release directory>}"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

if [ -n "${OX_SIGNING_KEY+set}" ]; then
    [ -n "$OX_SIGNING_KEY" ] || { echo "sign.sh: OX_SIGNING_KEY is empty" >&2; exit 2; }
    export GNUPGHOME=$work/keys
    mkdir -m 700 "$GNUPGHOME"
    trap 'gpgconf --kill gpg-agent; rm -rf "$work"' EXIT
    gpg --batch --quiet --import <<<"$OX_SIGNING_KEY"
    sign() {
        gpg --batch --yes --pinentry-mode loopback --passphrase-fd 0 --armor --detach-sign "$1" \
            <<<"${OX_SIGNING_PASSPHRASE:-}"
    }
else
    sign() { gpg --yes --armor --detach-sign "$1"; }
fi

for bundle in "$PWD"/oxkeeper-maven-central-*.zip; do
    files=$(mktemp -d -p "$work")
    (cd "$files" && jar xf "$bundle")
    mapfile -t artifacts < <(find "$files" -name '*.jar' -o -name '*.pom')
    for artifact in "${artifacts[@]}"; do
        sign "$artifact"
    done
    jar cMf "$bundle" -C "$files" .
done

rm -f SHA256SUMS.asc
"$here/../packages/checksums.sh" .
sign SHA256SUMS

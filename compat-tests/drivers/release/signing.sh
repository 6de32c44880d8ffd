#!/usr/bin/env bash
# Only a complete, signed and unmodified release is attached. The key is temporary, and gh is a stub.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

copy_checkout origin
version=0.99.0-rc1
release() { make --quiet -C origin DIST="$work/dist" DIST_ARCHES=x86_64 "$@"; }
release set-repository set-version URL=https://git.example.test/team/oxkeeper NEW=$version

mkdir bin dist bundle
printf '#!/bin/sh\n{ echo "$@"; cat; } >"%s/gh-call"\n' "$work" >bin/gh
chmod +x bin/gh
PATH=$work/bin:$PATH

assert_fails_with "tag 'v9.9.9' does not match" release release-check-tag TAG=v9.9.9
unset TAG
assert_fails_with "has no section" release release-attach
(cd origin && printf '\n## %s\nThese notes.\n## 0.0.1\nOlder notes.\n' $version >>docs/CHANGELOG.md)

echo jar >bundle/library.jar
echo pom >bundle/library.pom
jar cMf dist/oxkeeper-maven-central-$version.zip -C bundle .
touch dist/oxkeeper-$version{{,-minimal}-image-x86_64.tar,.tgz,-linux-x86_64.tar.gz} dist/oxkeeper-crates-$version.tar \
    dist/oxkeeper-{go,maven}-$version.tar.gz dist/oxkeeper-0.99.0rc1-py3-none-manylinux2014_x86_64.whl \
    dist/oxkeeper_0.99.0.rc1-1_amd64.deb dist/oxkeeper-0.99.0.rc1-1.x86_64.rpm dist/oxkeeper-agent-$version.jar
assert_fails_with "missing from $work/dist: oxkeeper-$version-linux-x86_64.cdx.json" release release-attach
touch dist/oxkeeper-$version-linux-x86_64.cdx.json
assert_fails_with "oxkeeper-$version-image-aarch64.tar" release release-check-files DIST_ARCHES="x86_64 aarch64"
touch dist/oxkeeper_0.99.0~rc1-1_amd64.deb
assert_fails_with "does not keep these file names: oxkeeper_0.99.0~rc1" release release-attach
rm dist/*~*
assert_fails_with "is not signed" release release-attach

export GNUPGHOME=$work/keys OX_SIGNING_PASSPHRASE="a passphrase"
mkdir -m 700 "$GNUPGHOME"
clean_up() { gpgconf --kill gpg-agent; }
unlock=(--batch --pinentry-mode loopback --passphrase "$OX_SIGNING_PASSPHRASE")
gpg "${unlock[@]}" --quick-generate-key test@example.invalid ed25519 sign never
OX_SIGNING_KEY="" assert_fails_with "OX_SIGNING_KEY is empty" release release-sign
OX_SIGNING_KEY=$(gpg "${unlock[@]}" --armor --export-secret-keys)
export OX_SIGNING_KEY
OX_SIGNING_PASSPHRASE=wrong assert_fails_with "signing failed" release release-sign
# Signing again must replace the signatures.
release release-sign
release release-sign
gpg --verify dist/SHA256SUMS.asc dist/SHA256SUMS
python3 -m zipfile --extract dist/*.zip signed
for file in library.jar library.pom; do
    gpg --verify signed/$file.asc bundle/$file
done

[ ! -e gh-call ]
release release-attach
assert_contains "$(head -n 1 gh-call)" "release create v$version --draft"
for argument in --prerelease dist/*; do
    assert_contains "$(head -n 1 gh-call)" "$argument"
done
assert_equal "$(tail -n +2 gh-call)" "These notes."

echo modified >>dist/oxkeeper-$version.tgz
assert_fails_with "oxkeeper-$version.tgz: FAILED" release release-attach

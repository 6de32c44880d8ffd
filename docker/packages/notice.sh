#!/usr/bin/env bash
# Prints the licenses of everything that is linked into the static binary: notice.sh <architecture>.
# Run it on the machine that linked the binary, because it describes that machine's toolchain.
set -euo pipefail
arch=${1:?missing architecture}
cd "$(dirname "$0")/../.."
compiler=$arch-linux-gnu-gcc
[ "$arch" != "$(uname -m)" ] || compiler=cc

fail() {
    echo "notice.sh: $1" >&2
    exit 1
}

# rpm.sh and sbom.py read these lines.
component() { # name and version, SPDX expression
    printf '\n======== %s: %s\n' "$1" "$2"
}

declare -A first
text() { # file, title, component
    local sum
    sum=$(sha256sum <"$1")
    printf '\n-------- %s\n' "$2"
    if [ -n "${first[$sum]:-}" ]; then
        echo "The same text as for ${first[$sum]}."
    else
        first[$sum]=$3
        cat "$1"
    fi
}

glibc() {
    local version archive package file notices=() license=""
    version=$(printf '#include <features.h>\n__GLIBC__ __GLIBC_MINOR__\n' | "$compiler" -E -P - | tail -n 1)
    version=${version/ /.}
    component "GNU C Library $version" LGPL-2.1-or-later
    printf '\nUpstream source: https://ftp.gnu.org/gnu/glibc/glibc-%s.tar.xz\n' "$version"
    archive=$(realpath "$("$compiler" -print-file-name=libc.a)")
    if package=$(dpkg-query -S "$archive" 2>/dev/null); then
        package=${package%%: *}
        # A cross toolchain's package names glibc's source in Built-Using.
        # shellcheck disable=SC2016 # dpkg-query expands these
        dpkg-query -W -f 'Linked package: ${Package} ${Version}\nSource with patches: apt-get source ${source:Package}=${source:Version} ${Built-Using}\n' \
            "$package" | sed 's/ $//; s/\(=[^ ]*\) \(.\)/\1, built using \2/'
        echo "Debian keeps all versions at https://snapshot.debian.org/package/glibc/, Ubuntu at"
        echo "https://launchpad.net/ubuntu/+source/glibc."
        notices=("/usr/share/doc/${package%:*}/copyright")
    elif package=$(rpm -qf --qf 'Linked package: %{NVRA}\nSource with patches: %{SOURCERPM}' "$archive" 2>/dev/null); then
        echo "$package"
        notices=(/usr/share/licenses/glibc/LICENSES)
    fi
    cat <<'END'

To link Oxkeeper with another or a modified glibc, install that library and run `make dist-binaries` in
Oxkeeper's source tree.
END
    for file in /usr/share/common-licenses/LGPL-2.1 /usr/share/licenses/glibc/COPYING.LIB \
        /usr/share/licenses/spdx/LGPL-2.1-or-later.txt; do
        [ ! -f "$file" ] || license=$file
    done
    [ -n "$license" ] || fail "cannot find the text of the LGPL 2.1 in /usr/share"
    text "$license" LGPL-2.1 glibc
    for file in "${notices[@]}"; do
        [ ! -f "$file" ] || text "$file" "Copyright notices" glibc
    done
}

runtimes() {
    local documents license
    component "GCC runtime library $("$compiler" -dumpversion)" "GPL-3.0-or-later WITH GCC-exception-3.1"
    printf '\nSource: https://gcc.gnu.org/. The exception places no conditions on programs that link it.\n'
    component "Rust standard library $(rustc --version | cut -d ' ' -f 2)" "MIT OR Apache-2.0"
    printf '\nCopyright The Rust Project Developers. Source: https://github.com/rust-lang/rust\n'
    text LICENSE Apache-2.0 "the Rust standard library"
    # Toolchains from rustup have these. The page lists the library's own files and its dependencies.
    documents=$(rustc --print sysroot)/share/doc/rust
    [ -f "$documents/COPYRIGHT-library.html" ] || return 0
    for license in MIT Unicode-3.0; do
        text "$documents/licenses/$license.txt" "$license" "the Rust standard library"
    done
    printf '\n-------- Copyright notices\n'
    sed 's/<[^>]*>//g; s/&#60;/</g; s/&#62;/>/g; s/&#34;/"/g; s/^ *//' "$documents/COPYRIGHT-library.html" |
        awk '/^(File\/Directory:|URL:|Authors:|License:|Copyright[: ] ?(\(c\)|[0-9]|The ))/'
}

crate() { # name, version, license
    local sources=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$1-${2#v}") file files
    component "$1 $2" "${3//\// OR }"
    # Bundled C libraries keep theirs in subdirectories.
    files=$(find "${sources[0]}" -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'copyright*' \
        -o -iname 'notice*' \) ! -name '*.rs' | LC_ALL=C sort)
    if [ -z "$files" ]; then
        [[ $3 =~ (^|/| OR )Apache-2.0($|/| OR ) && $3 != *AND* ]] || fail "$1 $2 has no license file"
        text LICENSE "Apache-2.0 (the crate has no license file)" "$1"
        return
    fi
    while read -r file; do
        text "$file" "${file#"${sources[0]}/"}" "$1"
    done <<<"$files"
}

cat <<'END'
Oxkeeper is licensed under the Apache License 2.0. It is not a project of the Apache Software Foundation,
which owns the marks Apache and ZooKeeper.

The static binary contains the components below. The source of each crate is on https://crates.io.
END
glibc
runtimes
cargo tree --quiet --locked -p oxkeeper --target "$arch-unknown-linux-gnu" --edges normal,no-proc-macro \
    --prefix none --format '{p} {l}' | grep -v -e ' (/' -e '(\*)$' -e '^$' | sort -u |
    while read -r name version license; do
        crate "$name" "$version" "$license"
    done

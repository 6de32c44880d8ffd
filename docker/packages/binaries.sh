#!/usr/bin/env bash
# Builds static binaries: binaries.sh <cargo's target folder> <profile> <out> <architecture>...
# Each lands in <out>/<architecture>/oxkeeper. One whose toolchain is missing is skipped by name.
set -euo pipefail
target=$1 profile=$2 out=$3
shift 3
cd "$(dirname "$0")/../.."

# Since 2.34 glibc reads /etc/hosts and asks DNS without loading a module.
has_fit_glibc() { # compiler
    printf '#include <features.h>\n#if !__GLIBC_PREREQ(2, 34)\n#error\n#endif\n' | "$1" -E - &>/dev/null
}

built=0
for arch in "$@"; do
    triple=$arch-unknown-linux-gnu
    compiler=$arch-linux-gnu-gcc
    [ "$arch" != "$(uname -m)" ] || compiler=cc
    libraries=$(rustc --print target-libdir --target "$triple")
    lacks=""
    [ -d "$libraries" ] || lacks="; needs 'rustup target add $triple'"
    has_fit_glibc "$compiler" || lacks+="; needs $compiler with glibc 2.34 or later"
    if [ -n "$lacks" ]; then
        # An older one must not be packed as this version.
        rm -f "$out/$arch/oxkeeper"
        echo "dist: $arch ... skipped: ${lacks#; }"
        continue
    fi
    # The target is named so that the flags are not for build scripts and macros too.
    # Panic locations in dependencies and generated code must not name this machine's directories.
    flags=(-Ctarget-feature=+crt-static -Cstrip=debuginfo "-Clinker=$compiler"
        "--remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=cargo" "--remap-path-prefix=$target=target")
    CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${flags[*]}") \
        cargo build --locked --profile "$profile" --target "$triple" --target-dir "$target" -p oxkeeper
    install -CD "$target/$triple/${profile/#dev/debug}/oxkeeper" "$out/$arch/oxkeeper"
    built=$((built + 1))
done
[ "$built" -gt 0 ] || { echo "dist: no binary could be built" >&2; exit 1; }

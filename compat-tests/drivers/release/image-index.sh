#!/usr/bin/env bash
# Each published tag resolves to the image of the architecture that pulls it.
# shellcheck source=common.sh
. "$(dirname "$0")/common.sh"

podman() { "$root/docker/image/podman.sh" "$work/store" "$@"; }
clean_up() { podman rmi --all --force >/dev/null; }
push() { "$root/docker/release/push-images.sh" dist "oci:./pushed" "$@"; }
declare -A oci=([x86_64]=amd64 [aarch64]=arm64)

mkdir store dist
for tag in "$version"{,-minimal}; do
    for arch in "${!oci[@]}"; do
        echo "$tag $arch" >content
        tar -c content |
            podman import --quiet --os linux --arch "${oci[$arch]}" --change "LABEL tag=$tag" - "localhost/oxkeeper:$tag"
        podman save --quiet --output "dist/oxkeeper-$tag-image-$arch.tar" "localhost/oxkeeper:$tag"
    done
done
clean_up

assert_fails_with "image-riscv64.tar is missing" push x86_64 riscv64
[ ! -e pushed ]
push "${!oci[@]}"
for tag in "$version"{,-minimal}; do
    for arch in "${oci[@]}"; do
        image=$(podman pull --quiet --arch "$arch" "oci:pushed:$tag")
        assert_equal "$(podman image inspect --format '{{.Labels.tag}} {{.Architecture}}' "$image")" "$tag $arch"
    done
done

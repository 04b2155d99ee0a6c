#!/bin/sh
# Builds docker/Dockerfile on a Debian without a Docker engine and without images from elsewhere, and prints where the root of the image
# is. The images that the file begins with are made of Debian's packages. As root, with buildah:
#   docker/build-local.sh PROGRAM    the small image, with this server
#   docker/build-local.sh            both images, from the sources, with this machine's Rust; needs debootstrap. PROFILE=dev is quicker, and
#                                    STORAGE_DRIVER=overlay needs less room. The profile dist needs rustup's llvm-tools, or those that
#                                    'cargo xtask pgo' has installed.
# ARCHIVE=FILE:NAME:TAG also writes the small image into a file, as 'docker save' does.
set -eu
cd "$(dirname "$0")/.."
# Nothing of it touches the images of the machine.
store=$PWD/target/images
driver=${STORAGE_DRIVER:-vfs}
mkdir -p "$store/run" "$store/caches"
images() {
    # It keeps the caches of builds in the folder for temporary files.
    TMPDIR=$store/caches buildah --root "$store/root" --runroot "$store/run" --storage-driver "$driver" "$@"
}

# An image of a folder: image FOLDER NAME [VARIABLE=VALUE ...]
image() {
    container=$(images from scratch)
    images add --quiet "$container" "$1" / > /dev/null
    name=$2
    shift 2
    for variable in "$@"; do images config --env "$variable" "$container"; done
    images commit --quiet --rm "$container" "$name" > /dev/null
}

# What programs need, and no shell, of the Debian packages in a folder.
distroless() {
    rm -rf "$store/distroless"
    for package in base-files libc6 libgcc-s1; do
        dpkg --extract "$1/$package"_*.deb "$store/distroless"
    done
    image "$store/distroless" gcr.io/distroless/cc-debian13
}

build() {
    stage=$1
    shift
    images build --isolation chroot --pull=never --format docker "$@" --file docker/Dockerfile --target "$stage" \
        --tag "redoubt:$stage" . >&2
}

if [ $# = 1 ]; then
    rm -rf "$store/packages" "$store/program"
    mkdir -p "$store/packages" "$store/program/image/data"
    # This machine's libraries, which the program was linked with.
    (cd "$store/packages" && apt-get -qq -o APT::Sandbox::User=root download base-files libc6 libgcc-s1)
    distroless "$store/packages"
    install -D "$1" "$store/program/image/usr/local/bin/redoubt-server"
    strip "$store/program/image/usr/local/bin/redoubt-server" || echo "$1 keeps its symbols" >&2
    # Cargo would wait for a build that is running, so an xtask that is built already comes first.
    licenses=$store/program/image/usr/share/doc/redoubt
    if [ -x target/debug/xtask ]; then target/debug/xtask licenses "$licenses"; else cargo xtask licenses "$licenses"; fi >&2
    chown 999:999 "$store/program/image/data"
    build server --build-context "build=$store/program"
else
    if [ ! -d "$store/debian" ]; then
        rm -rf "$store/unfinished"
        debootstrap --variant=minbase --include=ca-certificates trixie "$store/unfinished" >&2
        mv "$store/unfinished" "$store/debian"
    fi
    distroless "$store/debian/var/cache/apt/archives"
    if ! images inspect --type image docker.io/library/rust:1.100-slim-trixie > /dev/null 2>&1; then
        image "$store/debian" docker.io/library/debian:trixie-slim
        image "$store/debian" docker.io/library/rust:1.100-slim-trixie CARGO_HOME=/usr/local/cargo \
            PATH=/usr/local/rust/bin:/usr/sbin:/usr/bin:/usr/local/llvm/bin
    fi
    mkdir -p target/tools/llvm
    for stage in server compat; do
        # The build trusts whom this machine trusts. The second takes over what the first has compiled.
        # The scripts in the folder of LLVM name its path, so it is also mounted there.
        build "$stage" --layers --network host --build-arg "PROFILE=${PROFILE:-dist}" \
            --volume "$(rustc --print sysroot):/usr/local/rust:ro" --volume /etc/ssl/certs:/etc/ssl/certs:ro \
            --volume "$PWD/target/tools/llvm:/usr/local/llvm/bin:ro" --volume "$PWD/target/tools/llvm:$PWD/target/tools/llvm:ro"
    done
fi
if [ -n "${ARCHIVE:-}" ]; then
    images push --quiet redoubt:server "docker-archive:$ARCHIVE"
fi
images rm built > /dev/null 2>&1 || true
images from --pull=never --name built redoubt:server > /dev/null
images mount built

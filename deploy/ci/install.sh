#!/usr/bin/env bash
# Installs ticketcd with the step that runs a scenario: DIR/bin/ticketcd and DIR/bin/ticketcd-step. It takes the archive for this machine
# from the folder at TICKETCD_RELEASE_URL. If there is none, it compiles the checkout that this script is in. Keep DIR in the cache of the
# CI system: what is installed already is not installed again.
#
#   deploy/ci/install.sh DIR
#   deploy/ci/install.sh --fingerprint   prints a hash of the sources and the system, for the key of that cache
set -euo pipefail

if [ $# -ne 1 ]; then
    echo "usage: $0 DIR | --fingerprint" >&2
    exit 64
fi
source=$(dirname "$0")/../..
sums=$(cd "$source" && find Cargo.toml Cargo.lock src crates scenarios deploy/ci -type f -print0 | LC_ALL=C sort -z | xargs -0 sha256sum)
# A binary that was compiled on a newer system does not start on an older one, so each system needs its own cache.
system="${ImageOS:-} $(getconf GNU_LIBC_VERSION 2>/dev/null || true)"
fingerprint=$(sha256sum <<<"$sums $system ${TICKETCD_RELEASE_URL:-}" | cut -c1-32)
if [ "$1" = --fingerprint ]; then
    echo "$fingerprint"
    exit
fi
mkdir -p "$1"
directory=$(realpath "$1")
cd "$source"
if [ "$(cat "$directory/fingerprint" 2>/dev/null)" = "$fingerprint" ] && "$directory/bin/ticketcd" --version >&2; then
    exit
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Saves a file of the release, and returns false if the server does not have it. Any other failure ends the step: compiling would hide it.
download() {
    local response host is_complete=true
    # By itself, --retry does not cover a connection that is cut. curl has the other flag since 7.71.
    local retry=(--retry 3 --retry-max-time 120)
    if curl --retry-all-errors --version >/dev/null 2>&1; then retry+=(--retry-all-errors); fi
    # There is no deadline, so that a slow download can finish. Only a server that sends next to nothing ends it.
    response=$(curl --silent --show-error --location "${retry[@]}" --connect-timeout 20 --speed-limit 1024 --speed-time 20 \
        --output "$work/$1" --write-out '%{http_code} %{url_effective}' "$release/$1") || is_complete=false
    # GitHub redirects to a second host. The rest of the URL may contain a password or a token.
    host=$(sed -E 's|^[^/]*//([^/@]*@)?([^/?]*).*|\2|' <<<"$response")
    $is_complete || fail "cannot download $1 from $host. Check that this machine may connect to that host."
    case $response in
    200*) ;;
    404*) return 1 ;;
    *) fail "cannot download $1: $host responded with status ${response%% *}. Check TICKETCD_RELEASE_URL." ;;
    esac
}

fail() {
    echo "$*" >&2
    exit 6
}

release=${TICKETCD_RELEASE_URL:-}
release=${release%/}
target=$(uname -m)-unknown-$(uname -s | tr '[:upper:]' '[:lower:]')-gnu
if [ -n "$release" ] && download SHA256SUMS && sum=$(grep -E -m1 "^[0-9a-f]{64}  ticketcd-[^/ ]+-$target\.tar\.gz$" "$work/SHA256SUMS"); then
    archive=${sum##* }
    download "$archive" || fail "SHA256SUMS lists $archive, but the server does not have it. Check TICKETCD_RELEASE_URL."
    (cd "$work" && sha256sum --check --status <<<"$sum") || fail "$archive does not match its checksum, so it was not installed."
    tar -xzf "$work/$archive" -C "$work" "${archive%.tar.gz}/ticketcd"
    mv "$work/${archive%.tar.gz}/ticketcd" "$work/ticketcd"
fi
# The archive's binary does not start with musl, or with a glibc that is too old.
if [ -f "$work/ticketcd" ] && "$work/ticketcd" --version >&2; then
    install -D -m 755 "$work/ticketcd" "$directory/bin/ticketcd"
else
    echo "There is no archive of ticketcd that runs on this machine, so it is compiled." >&2
    cargo install --locked --profile dist --path . --root "$directory" --force
fi
install -m 755 deploy/ci/run.sh "$directory/bin/ticketcd-step"
echo "$fingerprint" >"$directory/fingerprint"

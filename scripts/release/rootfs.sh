#!/usr/bin/env bash
# Usage: rootfs.sh DIR
#
# Collects the files of the container image from bin/: those of root in DIR/system, and the empty data
# directory, which belongs to the image's user, in DIR/state. See configs/container/Dockerfile.
set -euo pipefail
umask 022
mkdir -p "$1"
root=$(realpath "$1")
cd "$(dirname "$0")/../.."
export LC_ALL=C

mkdir -p "$root"/system/{etc/{bulkhead,ssl/certs},usr/share/doc/bulkhead,var/lib} "$root/state"
mkdir -m 1777 "$root/system/tmp"
mkdir -m 700 "$root/state/bulkhead"
install -D -t "$root/system/usr/bin" bin/bulkhead bin/bulkhead-worker
scripts/release/licenses.sh bin/bulkhead bin/bulkhead-worker >"$root/system/usr/share/doc/bulkhead/copyright"
# Use Mozilla's certificates, because this machine's bundle may contain private authorities.
cat /usr/share/ca-certificates/mozilla/*.crt >"$root/system/etc/ssl/certs/ca-certificates.crt"

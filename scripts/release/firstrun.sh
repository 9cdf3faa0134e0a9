#!/usr/bin/env bash
# Tests the README's first commands as a new user runs them: in a container with Docker's default
# capabilities and seccomp profile, in a checkout that another user owns, and without any Go
# settings. It runs once as root and once as an ordinary user. Needs root, podman and runc. The
# containers see this machine's programs through an overlay and leave nothing behind.
set -euo pipefail
cd "$(dirname "$0")/../.."
if [ "$(id -u)" != 0 ] || ! command -v podman >/dev/null || ! command -v runc >/dev/null; then
	echo "firstrun: skipped: it needs root, podman and runc"
	exit "$([ "${CI:-}" = true ] && echo 1 || echo 0)"
fi

module=github.com/moby/profiles/seccomp@v0.3.0
profile=$(go mod download -json $module | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')/default.json || { echo "firstrun: cannot download $module"; exit 1; }
work=$(mktemp -d /var/tmp/bulkhead-firstrun-XXXXXX) # The container has its own /tmp.
trap 'rm -rf "$work"' EXIT
chmod 755 "$work"

# Copy the recently used part of Go's build cache, so that a build takes seconds. Go refreshes the
# modification time of a used file once an hour. The entire cache may not fit on the disk.
mkdir "$work/cache"
(cd "$(go env GOCACHE)" && find . -type d -print0 -o -type f -mmin -120 -print0 | tar --null --no-recursion --files-from=- --ignore-failed-read -c) | tar -x -C "$work/cache"
chown -R 1000:1000 "$work/cache"

# run_as UID runs the README's commands in a copy of this checkout that belongs to uid 1000.
# Everything that the container writes is discarded, including changes to the cache.
run_as() {
	local here=$work/$1
	mkdir -p "$here/src"
	git -c safe.directory='*' ls-files -z | tar --null --files-from=- --ignore-failed-read -c | tar -x -C "$here/src"
	cp -r .git "$here/src"
	chown -R 1000:1000 "$here"
	podman --runtime runc --cgroup-manager cgroupfs run --rm --network none --user "$1" \
		--cap-drop all --cap-add chown,dac_override,fowner,fsetid,kill,setgid,setuid,setpcap,net_bind_service,net_raw,sys_chroot,mknod,audit_write,setfcap \
		--security-opt "seccomp=$profile" --ulimit nofile=1024:4096 --ulimit nproc=4096:4096 \
		--env "PATH=$PATH" --env HOME=/tmp --env GOENV=off --env GOPROXY=off --env "GOCACHE=$work/cache" --env "GOMODCACHE=$(go env GOMODCACHE)" \
		--workdir "$here/src" --rootfs /:O sh scripts/release/firstrun-commands.sh
}

for uid in 0 1000; do
	echo "firstrun: uid $uid in a container"
	run_as "$uid" 2>&1 | sed -u 's/^/  /'
done

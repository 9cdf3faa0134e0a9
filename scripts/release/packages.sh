#!/usr/bin/env bash
# Builds the release twice in different directories and requires identical files. It then installs
# the deb into an empty root file system, starts it with its unit's command line, upgrades it and
# removes it. It also installs and removes the rpm, and runs the tarball and the image. The two builds
# share Go's cache unless COLD=1.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/release/checks.sh
for program in podman runc dpkg rpm jq curl nsenter ssh-keygen systemd-sysusers; do
	if [ "$(id -u)" != 0 ] || ! command -v $program >/dev/null; then
		echo "packages: skipped: it needs root and $program"
		exit "$([ "${CI:-}" = true ] && echo 1 || echo 0)"
	fi
done
umask 022
work=$(mktemp -d /var/tmp/bulkhead-packages-XXXXXX)
chmod 755 "$work"
dist=$work/one/dist
podman() { command podman --root "$work/store" --runroot "$work/run" --tmpdir "$work/tmp" --storage-driver vfs --runtime runc --cgroup-manager cgroupfs --events-backend none "$@"; }
trap '[ $? = 0 ] || podman logs --tail 20 node || true; podman rm -afv -t 0 >/dev/null; rm -rf "$work"' EXIT

# release DIR makes the release in a copy of this checkout.
release() {
	mkdir -p "$1"
	git -c safe.directory='*' ls-files -z | tar --null --files-from=- --ignore-failed-read -c | tar -xm --no-same-permissions -C "$1"
	SOURCE_DATE_EPOCH=1790000000 make -C "$1" release VERSION=v1.1.0-rc1 SIGNING_KEY="$work/key" >"$1/log" 2>&1 || die "$(cat "$1/log")"
}

# fresh NAME sets $root to a new root file system with only the programs that the package's scripts call.
fresh() {
	local program
	root=$work/$1
	mkdir -p "$root"/{etc,dev,usr/bin,var/lib/dpkg}
	mkdir -m 1777 "$root/tmp"
	ln -s usr/bin "$root/bin"
	head -c 32 /dev/urandom >"$root/dev/urandom" # In a container, root may be unable to create devices.
	echo root:x:0:0::/:/bin/sh >"$root/etc/passwd"
	echo root:x:0: >"$root/etc/group"
	for program in $(type -P sh ls cat od tr install chown systemd-sysusers); do
		cp "$program" "$root/usr/bin"
		ldd "$program" | grep -o '/[^ ]*' | xargs cp --parents -ut "$root"
	done
}

# start ARGS starts the node in a container. stop stops it and requires exit status 0.
start() {
	podman run -d --name node --network none --log-driver k8s-file --ulimit nofile=1024:4096 --ulimit nproc=4096:4096 "$@" >/dev/null
	pid=$(podman inspect -f '{{.State.Pid}}' node)
	ready
}
stop() {
	podman stop -t 120 node >/dev/null
	[ "$(podman inspect -f '{{.State.ExitCode}}' node)" = 0 ] || die "the node did not stop cleanly"
	podman rm -v node >/dev/null
}
node() { nsenter -t "$pid" -n "$root/usr/bin/bulkhead" --addr http://127.0.0.1:8081 --token-file "$root/var/lib/bulkhead/admin.token" "$@"; }
unit() { sed -n "s/^$1=//p" "$root/usr/lib/systemd/system/bulkhead.service"; }
start_unit() {
	local command
	read -ra command <<<"$(unit ExecStart)"
	start --user "$(unit User)" --cap-drop all --security-opt seccomp=unconfined --rootfs "$root" "${command[@]}"
}
deb() { dpkg --root "$root" --log /dev/null --path-include '*' --force-depends "$@" >"$work/log" 2>&1 </dev/null || die "$(cat "$work/log")"; }

echo "packages: two builds are equal, and signed"
ssh-keygen -q -t ed25519 -N '' -f "$work/key"
release "$work/one"
(
	umask 077
	[ -z "${COLD:-}" ] || export GOCACHE=$work/cache
	TZ=Asia/Tokyo release "$work/and/another"
)
diff -r "$dist" "$work/and/another/dist"
echo "release $(cat "$work/key.pub")" >"$work/signers"
(cd "$dist" && ssh-keygen -q -Y verify -f "$work/signers" -I release -n file -s SHA256SUMS.sig <SHA256SUMS && sha256sum -c SHA256SUMS)

echo "packages: the deb installs and serves requests"
fresh deb
# Simulate the previous release by changing the version in the package and in the program.
dpkg-deb -R "$dist"/*.deb "$work/old"
sed -i 's/^Version: .*/Version: 1.0.0/' "$work/old/DEBIAN/control"
LC_ALL=C sed -i 's/v1\.1\.0-rc1/v1.0.0-old/g' "$work/old/usr/bin/bulkhead"
dpkg-deb -Znone -b "$work/old" "$work/old.deb" >/dev/null
deb -i "$work/old.deb"
start_unit
first_key
check_served

echo "packages: an upgrade keeps the key, the usage and the configuration"
echo 'log: {level: warn}' >>"$root/etc/bulkhead/server.yaml"
deb -i "$dist"/*.deb
check_served
node upgrade --check --config "$root/etc/bulkhead/server.yaml" | grep -F 'restart with v1.1.0-rc1: node-1 (v1.0.0-old)'
stop
start_unit
check_served
await has_served 3
node upgrade --check | grep -F 'every node runs v1.1.0-rc1'
stop
[ "$(dpkg --root "$root" --verify bulkhead | awk '{print $NF}')" = /etc/bulkhead/server.yaml ] || die "the configuration, and no other file, must differ from the package"
ls "$root"/usr/share/{man/man1/bulkhead-key-create.1.gz,bash-completion/completions/bulkhead,bulkhead/{root.conf,monitoring/dashboard.json}} >/dev/null
grep -q "$(sha256sum <"$root/usr/bin/bulkhead" | cut -c-64)" "$dist"/*.cdx.json || die "the SBOM does not have the program's checksum"
grep -q pkg:golang/github.com/hashicorp/raft@ "$dist"/*.cdx.json || die "the SBOM does not list the dependencies"

echo "packages: removal keeps the data"
deb --remove bulkhead
[[ ! -e $root/usr/bin/bulkhead && -e $root/etc/bulkhead/server.yaml ]] || die "remove must delete the programs and keep the configuration"
deb --purge bulkhead
[[ ! -e $root/etc/bulkhead && -s $root/var/lib/bulkhead/cluster.key ]] || die "purge must delete the configuration and keep the data"

echo "packages: rpm and tarball"
fresh rpm
rpm --root "$root" --nodeps -i "$dist"/*.rpm >"$work/log" 2>&1 || die "$(cat "$work/log")"
rpm --root "$root" --nodeps --verify bulkhead
rpm --root "$root" --erase bulkhead
[[ ! -e $root/usr/bin/bulkhead && -s $root/var/lib/bulkhead/cluster.key ]] || die "erase must delete the programs and keep the data"
mkdir "$work/tar"
tar -xf "$dist"/*.tar.gz --strip-components 1 -C "$work/tar"
chroot "$work/tar" /bin/bulkhead --version # This works only if the program is static.

# containers.sh tests the image as a server, with the compose files.
echo "packages: the image serves requests with Docker's seccomp profile"
podman load -q -i "$dist"/*.image.tar
start --security-opt "seccomp=$(docker_seccomp_profile)" --pull never localhost/bulkhead \
	dev --ignore-provider-keys --data /var/lib/bulkhead
key=$(sed -n 's/^ACME_PROD_KEY=//p' "/proc/$pid/root/var/lib/bulkhead/dev.env")
check_served
stop
echo "packages: all checks passed"

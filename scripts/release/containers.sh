#!/usr/bin/env bash
# Builds configs/container/Dockerfile, checks the sandbox layers that docs/deploy/containers.md lists,
# and runs both compose files with Docker Compose against podman's Docker-compatible API.
#
# It needs no registry: the build stage uses this machine's /usr and Go caches as its base image. The
# script runs in its own network namespace with a temporary image store, so it changes neither the
# firewall nor the containers of this machine.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/release/checks.sh
for program in podman runc iptables ip jq curl unshare; do
	if [ "$(id -u)" != 0 ] || ! command -v $program >/dev/null; then
		echo "containers: skipped: it needs root and $program"
		exit "$([ "${CI:-}" = true ] && echo 1 || echo 0)"
	fi
done

# Downloads come first, because the network namespace has no connection.
if [ -z "${CONTAINERS_WORK:-}" ]; then
	COMPOSE=$(scripts/tools/find-program.sh docker-compose docker-compose ls --help) || die "Docker Compose 2 or micromamba is needed"
	DOCKER_PROFILE=$(docker_seccomp_profile)
	go list -deps ./supervisor/bulkhead ./worker/bulkhead-worker >/dev/null
	CONTAINERS_WORK=$(mktemp -d /var/tmp/bulkhead-containers-XXXXXX)
	trap 'rm -rf "$CONTAINERS_WORK"' EXIT
	export COMPOSE DOCKER_PROFILE CONTAINERS_WORK
	unshare --net --mount scripts/release/containers.sh
	exit
fi

work=$CONTAINERS_WORK
ip link set lo up
export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf DOCKER_HOST=unix://$work/podman.sock
cat >"$CONTAINERS_CONF" <<CONF
[containers]
default_ulimits = ["nofile=8192:8192", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
exit_command_delay = 1
tmp_dir = "$work/tmp"
[network]
network_config_dir = "$work/networks"
CONF
printf '[storage]\ndriver = "overlay"\ngraphroot = "%s"\nrunroot = "%s"\n' "$work/store" "$work/run" >"$CONTAINERS_STORAGE_CONF"
cp configs/container/compose*.yaml "$work"

cleanup() {
	[ $? = 0 ] || podman ps -aq | xargs -rn1 podman logs --tail 10 || true
	jobs -p | xargs -r kill
	podman rm -af -t 0 >/dev/null
}
trap cleanup EXIT

# build_image builds the Dockerfile with a base image that only links to this machine's programs.
build_image() {
	mkdir -p "$work"/base/{etc,tmp,usr}
	ln -s usr/{bin,lib,lib64} "$work/base"
	tar -C "$work/base" -c . | podman import -q -c "ENV PATH=/goroot/bin:/usr/bin" -c "ENV GOCACHE=/gocache" -c "ENV GOMODCACHE=/gomodcache" \
		- localhost/host-go >/dev/null
	podman build -q --network host --build-arg GO_IMAGE=localhost/host-go --build-arg GOPROXY=off \
		-v /usr:/usr:ro -v /etc/alternatives:/etc/alternatives:ro -v "$(go env GOROOT):/goroot:ro" \
		-v "$(go env GOCACHE):/gocache" -v "$(go env GOMODCACHE):/gomodcache" \
		-t localhost/bulkhead -f configs/container/Dockerfile . >/dev/null
}

# expect_missing_layers LAYERS OPTION... requires that exactly these layers are off in a container with the options.
expect_missing_layers() {
	local missing
	missing=$({ podman run --rm --network none "${@:2}" localhost/bulkhead doctor -o json 2>/dev/null || true; } |
		jq -r 'map(select((.on | not) and (.layer | test("^(fips|gpu)") | not)).layer) | join(" ")')
	[ "$missing" = "$1" ] || die "with the options '${*:2}', the missing layers are '$missing', not '$1'"
}

compose() { "$COMPOSE" --progress quiet -f "$work/$file" "$@"; }
node() { compose exec -T "$service" bulkhead "$@"; }

# run_health_checks does what systemd does for podman on a machine that has it.
run_health_checks() {
	while sleep 2; do
		podman ps -q --filter health=starting | xargs -rn1 podman healthcheck run >/dev/null 2>&1 || true
	done
}

# is_served PORT succeeds if a request with $key to the published port is served with a trusted certificate.
is_served() {
	curl --noproxy '*' -sS --fail-with-body --max-time 30 --cacert "$ca" "https://localhost:$1/v1/chat/completions" \
		-H "Authorization: Bearer $key" -H 'Content-Type: application/json' \
		-d '{"model":"echo","messages":[{"role":"user","content":"hello"}]}' | jq -e '.choices[0].message.content == "hello"'
}
tolerates_failure() { node cluster status -o json | jq -e '.failure_tolerance == 1 and (.under_replicated // 0) == 0'; }

echo "containers: the Dockerfile builds"
build_image
[ "$(podman image inspect -f '{{.Config.User}}' localhost/bulkhead)" = 65532:65532 ] || die "the image must not run as root"

echo "containers: the sandbox layers are as documented"
expect_missing_layers "uid cgroup"
expect_missing_layers "uid userns pid net ipc uts mount cgroup" --security-opt "seccomp=$DOCKER_PROFILE"
expect_missing_layers "uid cgroup" --security-opt seccomp=unconfined --security-opt no-new-privileges --cap-drop all
expect_missing_layers "cgroup" --security-opt seccomp=unconfined --user 0
expect_missing_layers "" --privileged --user 0

podman system service --time 0 "$DOCKER_HOST" 2>"$work/service.log" &
run_health_checks &
await test -S "$work/podman.sock"

echo "containers: one node serves requests, also after its container is replaced"
file=compose.yaml ca=$work/single/ca.crt service=n1
compose up -d --wait
first_key
await is_served 8080
compose down
compose up -d --wait
await is_served 8080
compose down --volumes

echo "containers: three nodes form a cluster and survive the loss of one"
file=compose.cluster.yaml ca=$work/cluster/ca.crt service=n2
compose up -d --wait
first_key
for port in 8080 8090 8100; do await is_served $port; done
await tolerates_failure
compose stop -t 0 n1
await is_served 8090
compose down
compose up -d --wait
await tolerates_failure
await is_served 8080
compose down --volumes
echo "containers: all checks passed"

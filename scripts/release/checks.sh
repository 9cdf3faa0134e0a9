# shellcheck shell=bash
# Functions that packages.sh, containers.sh and systemd.sh share. Those scripts define `node ARGS`, which runs the
# bulkhead CLI against the node, and set $pid to a process in the node's network namespace.
pid=

die() { echo "$(basename "$0" .sh): $*" >&2; exit 1; }

# await COMMAND repeats a command until it succeeds, for at most two minutes.
await() {
	local end=$((SECONDS + 120))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || "$@" || die "never succeeded: $*"
		sleep 0.2
	done
}

# docker_seccomp_profile prints the path of Docker's default seccomp profile.
docker_seccomp_profile() { echo "$(go mod download -json github.com/moby/profiles/seccomp@v0.3.0 | jq -r .Dir)/default.json"; }

get() { nsenter -t "$pid" -n curl --noproxy '*' -sS --fail-with-body --max-time 120 "$@"; }
ready() { await get http://127.0.0.1:8081/readyz; }

# first_key creates the demo tenants and sets $key.
first_key() {
	node apply -f - <supervisor/internal/node/dev/demo.yaml >/dev/null
	key=$(node key create --tenant acme --project chat --env prod --service-account web -o json | jq -r .key)
}

# check_served requires a request with $key to be served.
check_served() {
	local response
	response=$(get http://127.0.0.1:8080/v1/chat/completions -H "Authorization: Bearer $key" -H 'Content-Type: application/json' \
		-d '{"model":"echo","messages":[{"role":"user","content":"hello"}]}') || die "the request failed: $response"
	[ "$(jq -r '.choices[0].message.content' <<<"$response")" = hello ] || die "wrong response: $response"
}

# has_served COUNT succeeds if the usage report has that number of served requests.
has_served() { [ "$(node usage report -o json | jq 'map(.served) | add')" = "$1" ]; }

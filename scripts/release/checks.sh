# What scripts/release/packages.sh and systemd.sh share. They define `node ARGS`, which runs bulkhead
# beside the node, and set $pid to a process in the node's network namespace.
die() { echo "packages: $*" >&2; exit 1; }

# await COMMAND repeats a command until it succeeds, for at most two minutes.
await() {
	local end=$((SECONDS + 120))
	until "$@" >/dev/null 2>&1; do
		[ $SECONDS -lt $end ] || "$@" || die "never succeeded: $*"
		sleep 0.2
	done
}

get() { nsenter -t "$pid" -n curl --noproxy '*' -sS --fail-with-body --max-time 120 "$@"; }
ready() { await get http://127.0.0.1:8081/readyz; }

# first_key makes the demo's tenants and sets $key.
first_key() {
	node apply -f - <supervisor/internal/node/dev/demo.yaml >/dev/null
	key=$(node key create --tenant acme --project chat --env prod --service-account web -o json | jq -r .key)
}

# answers wants a request with $key to be served.
answers() {
	local answer
	answer=$(get http://127.0.0.1:8080/v1/chat/completions -H "Authorization: Bearer $key" -H 'Content-Type: application/json' \
		-d '{"model":"echo","messages":[{"role":"user","content":"hello"}]}') || die "no answer: $answer"
	[ "$(jq -r '.choices[0].message.content' <<<"$answer")" = hello ] || die "wrong answer: $answer"
}

booked() { [ "$(node usage report -o json | jq 'map(.served) | add')" = "$1" ]; }

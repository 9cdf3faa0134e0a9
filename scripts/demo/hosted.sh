#!/usr/bin/env bash
# A real model server inside a tenant's walls, on a node of its own: weights in, desired state,
# the first request, which starts the server, and what it cost. Prints the transcript.
#
#   scripts/demo/hosted.sh                       with the one on the PATH, or conda-forge's
#   LLAMA_SERVER=PATH scripts/demo/hosted.sh     with that one
#   MODEL=FILE.gguf scripts/demo/hosted.sh       default: a toy of random weights, which is made here
set -euo pipefail
cd "$(dirname "$0")/../.."
if ! server=${LLAMA_SERVER:-$(scripts/tools/find-program.sh llama-server llama.cpp --version)}; then
  echo "hosted: left out: it needs llama-server on the PATH, LLAMA_SERVER=PATH, or micromamba to install it"
  exit 0
fi
work=$(mktemp -d); node=
cleanup() {
  [ -n "$node" ] && kill "$node" 2>/dev/null && wait "$node" || true
  rm -rf "$work"
}
trap cleanup EXIT
model=${MODEL:-$work/toy.gguf}
[ -n "${MODEL:-}" ] || go run ./scripts/demo/toygguf "$model"
PATH=$(dirname "$server"):$PATH bin/bulkhead dev --data "$work/data" \
  --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 > "$work/node.out" 2> "$work/node.log" & node=$!
for _ in $(seq 600); do grep -qs curl "$work/node.out" && break; sleep 0.1; done
grep -q curl "$work/node.out" || { cat "$work/node.log" >&2; exit 1; }
set -a; . "$work/data/dev.env"; set +a

say() { echo; echo "\$ bulkhead $*"; bin/bulkhead "$@"; }
ask() {
  echo; echo "\$ curl .../v1/chat/completions -d '{\"model\":\"tiny\",...}'   # $1"
  curl -sS --fail-with-body "$BULKHEAD_URL/v1/chat/completions" -H "Authorization: Bearer $key" -H 'Content-Type: application/json' \
    -d '{"model":"tiny","max_tokens":16,"messages":[{"role":"user","content":"once upon a time"}]}' -w '\n%{time_total} s\n'
}
say weights add tiny "$model" --reason "to try it"
say apply -f configs/hosted.yaml
key=$(bin/bulkhead key create --tenant library --project stories --env prod --service-account writer -o json | grep -o 'bh_[A-Za-z0-9_]*' | head -1)
ask "the server starts"
ask "it runs"
say gpu slices --tenant library
say gpu models --tenant library
echo; echo "(held time is charged once a minute)"
for _ in $(seq 90); do # first that before the server ran, then the model's
  [ "$(bin/bulkhead usage report --by model --tenant library -o json | grep -c '"held_ms": [1-9]')" -ge 2 ] && break; sleep 1
done
say usage report --by tenant,model

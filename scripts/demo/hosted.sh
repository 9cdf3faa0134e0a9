#!/usr/bin/env bash
# Demonstrates a hosted model: it starts a node, uploads weights, applies a Model, sends requests that
# start a sandboxed llama-server, and prints the commands with their output and the cost.
#
#   scripts/demo/hosted.sh                     uses llama-server from the PATH or from conda-forge
#   LLAMA_SERVER=PATH scripts/demo/hosted.sh   uses that llama-server
#   MODEL=FILE.gguf scripts/demo/hosted.sh     uses that model instead of one with random weights
set -euo pipefail
cd "$(dirname "$0")/../.."
if ! server=${LLAMA_SERVER:-$(scripts/tools/find-program.sh llama-server llama.cpp --version)}; then
  echo "hosted: skipped: it needs llama-server on the PATH, LLAMA_SERVER=PATH, or micromamba to install it"
  exit 0
fi
. scripts/tools/devnode.sh
work=$(mktemp -d)
node=
cleanup() {
  stop_process "$node"
  rm -rf "$work"
}
trap cleanup EXIT
model=${MODEL:-$work/toy.gguf}
[ -n "${MODEL:-}" ] || go run ./scripts/demo/toygguf "$model"
PATH=$(dirname "$server"):$PATH bin/bulkhead dev --ignore-provider-keys --data "$work/data" \
  --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 > "$work/node.out" 2> "$work/node.log" & node=$!
for _ in $(seq 600); do grep -qs curl "$work/node.out" && break; sleep 0.1; done
grep -q curl "$work/node.out" || { cat "$work/node.log" >&2; exit 1; }
load_dev_env "$work/data"

show() { echo; echo "\$ bulkhead $*"; bin/bulkhead "$@"; }
send_chat() {
  echo; echo "\$ curl .../v1/chat/completions -d '{\"model\":\"tiny\",...}'   # $1"
  curl -sS --fail-with-body "$BULKHEAD_URL/v1/chat/completions" -H "Authorization: Bearer $key" -H 'Content-Type: application/json' \
    -d '{"model":"tiny","max_tokens":16,"messages":[{"role":"user","content":"once upon a time"}]}' -w '\n%{time_total} s\n'
}
show weights add tiny "$model" --reason "to try it"
show apply -f configs/hosted.yaml
key=$(bin/bulkhead key create --tenant library --project assistant --env prod --service-account writer -o json | grep -o 'bh_[A-Za-z0-9_]*' | head -1)
send_chat "the server starts"
send_chat "it runs"
show gpu slices --tenant library
show gpu models --tenant library
echo; echo "(held time is charged once a minute)"
for _ in $(seq 90); do # Wait for two rows: the time before the server started, and the model's.
  [ "$(bin/bulkhead usage report --by model --tenant library -o json | grep -c '"held_ms": [1-9]')" -ge 2 ] && break; sleep 1
done
show usage report --by tenant,model

#!/usr/bin/env bash
# Sends streaming and non-streaming requests through openai-go to a real language model (tenant
# "real") and to the echo adapter (tenant "globex"). Prints the responses and the recorded usage.
#
#   MODEL=FILE.gguf scripts/compat/realmodel/run.sh
#
# MODEL is any small GGUF model. Needs Node.js, npm and access to the npm registry. Set RUNTIME to a
# directory to keep the installed packages between runs.
set -euo pipefail
cd "$(dirname "$0")/../../.."
: "${MODEL:?the path of a GGUF model file}"
MODEL=$(readlink -f "$MODEL")
. scripts/tools/devnode.sh
work=$(mktemp -d)
node=
model=
cleanup() {
  stop_process "$node"
  stop_process "$model"
  rm -rf "$work"
}
trap cleanup EXIT
runtime=${RUNTIME:-$work/runtime}
mkdir -p "$runtime"
cp scripts/compat/realmodel/server.mjs scripts/compat/realmodel/package.json "$runtime/"
if [ ! -d "$runtime/node_modules/node-llama-cpp" ]; then
  (cd "$runtime" && npm install --no-audit --no-fund --loglevel=error) || { echo "realmodel: npm cannot install node-llama-cpp" >&2; exit 1; }
fi
free() { go -C scripts/compat/clients/goclients run ./transcript -free; }
port=$(free); data=$(free); admin=$(free)
(cd "$runtime" && exec node server.mjs "$MODEL" "$port") > "$work/model.log" 2>&1 & model=$!
bin/bulkhead dev --ignore-provider-keys --data "$work/data" --listen "127.0.0.1:$data" --admin-listen "127.0.0.1:$admin" \
  > "$work/node.log" 2>&1 & node=$!
for _ in $(seq 300); do grep -q ready "$work/model.log" && grep -q curl "$work/node.log" && break; sleep 0.1; done
grep -q ready "$work/model.log" || { cat "$work/model.log" >&2; exit 1; }
load_dev_env "$work/data"
bulkhead() { bin/bulkhead "$@"; }
bulkhead apply -f - <<YAML
kind: Tenant
metadata: {name: real}
spec: {owner: owner@real.example, cost_center: CC-1, limits: {daily: {tokens: 100000, cost: "1.00"}}}
---
kind: Project
metadata: {name: assistant, tenant: real}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: writer, tenant: real, project: assistant}
spec: {owner: dev@real.example}
---
kind: Provider
metadata: {name: local, tenant: real}
spec: {adapter: openai, base_url: "http://127.0.0.1:$port/v1", allow_private: true}
---
kind: Route
metadata: {name: tiny, tenant: real}
spec: {targets: [{provider: local, model: tiny}]}
YAML
bulkhead apply -f - <<YAML
kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: local, model: tiny, per: 1000000, input: "0.25", output: "2.00"}
    - {provider: echo, model: echo, per: 1000000, input: "0.25", output: "2.00"}
YAML
key=$(bulkhead key create --tenant real --project assistant --env prod --service-account writer -o json | sed 's/.*"key": *"\([^"]*\)".*/\1/' | grep -o 'bh_[A-Za-z0-9_]*' | head -1)
export BASE_URL="$BULKHEAD_URL/v1" REAL_KEY=$key ECHO_KEY=$GLOBEX_PROD_KEY
go -C scripts/compat/clients/goclients run ./transcript
sleep 1.5 # Receipts are committed once a second.
show() { echo; echo "\$ bulkhead $*"; bulkhead "$@"; }
show usage report --by tenant,model
show logs --tenant real
show logs --tenant globex

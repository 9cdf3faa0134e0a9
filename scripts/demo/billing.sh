#!/usr/bin/env bash
# Demonstrates billing with a month of usage by three teams on a real node. The month is closed and
# signed, a statement is verified offline and with a third-party library, and the usage is reconciled
# with the invoice of a provider that has raised a price. Prints the commands with their output. It
# needs neither root nor a network, and takes less than two minutes.
#
# To simulate a month, the worker is built with a patch that dates each request by its header
# x-bulkhead-feature. The unmodified supervisor from bin/ then closes that past month.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/tools/devnode.sh
work=$(mktemp -d)
node=
provider=
cleanup() {
  stop_process "$node"
  stop_process "$provider"
  rm -rf "$work"
}
trap cleanup EXIT
die() { echo "billing-demo: $*" >&2; [ ! -s "$work/node.log" ] || tail -5 "$work/node.log" >&2; exit 1; }

# replace FILE OLD NEW adds a copy of FILE to the build overlay, with its only OLD replaced by NEW.
overlay=
replace() {
  local to=$work/${1##*/}
  [ "$(grep -cF "$2" "$1")" = 1 ] || die "$1 must contain exactly once: $2"
  OLD=$2 NEW=$3 awk '{ i = index($0, ENVIRON["OLD"]); if (i) $0 = substr($0, 1, i-1) ENVIRON["NEW"] substr($0, i+length(ENVIRON["OLD"])); print }' "$1" > "$to"
  overlay+="${overlay:+,}\"$PWD/$1\":\"$to\""
}
replace worker/internal/call/request.go 'StartedAt: arrival.UnixMilli()' 'StartedAt: simulatedArrival(in.Feature)'
replace worker/internal/call/stage_authenticate.go 'view.Day(req.arrival)' 'view.Day(unixMilli(r.StartedAt))'
cat >> "$work/request.go" <<'GO'

var unixMilli = time.UnixMilli

func simulatedArrival(day string) int64 {
	t, err := time.Parse(time.DateOnly, day)
	if err != nil {
		panic(err)
	}
	return t.Add(12 * time.Hour).UnixMilli()
}
GO
echo "{\"Replace\":{$overlay}}" > "$work/overlay.json"
mkdir "$work/bin"
ln -s "$PWD"/bin/* "$work/bin/"; rm "$work/bin/bulkhead" "$work/bin/bulkhead-worker"
cp bin/bulkhead "$work/bin/" # The supervisor looks for the worker in its own directory.
export CGO_ENABLED=0
go build -buildvcs=false -trimpath -overlay "$work/overlay.json" -o "$work/bin/bulkhead-worker" ./worker/bulkhead-worker
go build -buildvcs=false -o "$work/fakeprovider" ./scripts/fakeprovider/fakeprovider

"$work/fakeprovider" > "$work/provider" & provider=$!
start() {
  "$work/bin/bulkhead" dev --ignore-provider-keys --data "$work/data" --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 \
    > "$work/node.out" 2>> "$work/node.log" & node=$!
  for _ in $(seq 600); do grep -qs curl "$work/node.out" && break; sleep 0.1; done
  grep -q curl "$work/node.out" || die "the node does not start"
  load_dev_env "$work/data"
}
start
provider_url=$(cat "$work/provider")
bulkhead() { "$work/bin/bulkhead" "$@"; }
show() { echo; echo "\$ bulkhead $*" | sed "s|$work/||g"; bulkhead "$@"; }
show_failure() { echo; echo "\$ bulkhead $*" | sed "s|$work/||g"; ! bulkhead "$@" 2>&1 || die "the command should have failed"; }

month=$(date -u -d "$(date -u +%Y-%m-15) -1 month" +%Y-%m)
[ "$(date -u +%d)" -gt 4 ] || month=$(date -u -d "$month-15 -1 month" +%Y-%m) # A month stays open for three more days.

{ cat <<YAML
kind: Provider
metadata: {name: openai}
spec: {adapter: openai, base_url: "$provider_url/v1", allow_private: true}
---
kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: openai, model: gpt-4o-2024-08-06, per: 1000000, input: "2.50", cache_read: "1.25", output: "10"}
    - {provider: openai, model: gpt-4o-mini-2024-07-18, per: 1000000, input: "0.15", cache_read: "0.075", output: "0.60"}
---
kind: Route
metadata: {name: large}
spec: {targets: [{provider: openai, model: gpt-4o-2024-08-06}]}
---
kind: Route
metadata: {name: small}
spec: {targets: [{provider: openai, model: gpt-4o-mini-2024-07-18}]}
YAML
for team in lending:CC-100 fraud:CC-200 research:CC-300; do cat <<YAML
---
kind: Tenant
metadata: {name: ${team%:*}}
spec: {owner: lead@${team%:*}.example, cost_center: ${team#*:}}
---
kind: Project
metadata: {name: assistant, tenant: ${team%:*}}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: bot, tenant: ${team%:*}, project: assistant}
spec: {owner: dev@${team%:*}.example}
YAML
done; } > "$work/teams.yaml"
bulkhead apply -f "$work/teams.yaml" > /dev/null 2> "$work/warnings"

sent=0
prompt=$(printf 'word %.0s' $(seq 900))
declare -A key
for team in lending fraud research; do
  key[$team]=$(bulkhead key create --tenant $team --project assistant --env prod --service-account bot -o json | grep -o 'bh_[A-Za-z0-9_]*' | head -1)
done
for day in $(seq -w "$(date -u -d "$month-01 +1 month -1 day" +%d)"); do
  curl -sS --fail-with-body "$provider_url/clock?day=$month-$day"
  for request in lending:small lending:small fraud:large fraud:small research:large; do
    curl -sS --fail-with-body -o "$work/response" "$BULKHEAD_URL/v1/chat/completions" -H "Authorization: Bearer ${key[${request%:*}]}" -H "X-Bulkhead-Feature: $month-$day" \
      -H 'Content-Type: application/json' -d "{\"model\":\"${request#*:}\",\"max_tokens\":400,\"messages\":[{\"role\":\"user\",\"content\":\"$prompt\"}]}" || die "$(cat "$work/response")"
    sent=$((sent + 1))
  done
done
for _ in $(seq 300); do
  [ "$(bulkhead usage report --from "$month" --to "$month" -o json | grep -o '"requests": [0-9]*')" = "\"requests\": $sent" ] && break; sleep 0.1
done
echo "$sent requests of three teams in $month"
show usage report --by tenant,cost_center --from "$month" --to "$month"

# The node closes past months at startup and every ten minutes.
kill "$node"; wait "$node" || true
start
for _ in $(seq 300); do [ "$(bulkhead statement list -o json | grep -c '"month"')" = 3 ] && break; sleep 0.1; done
show statement list
show statement show "$month" --tenant fraud

echo; echo "# Reconcile with the provider's correct invoice, then with one that raises a price on the 16th"
curl -sS --fail-with-body "$provider_url/invoice" > "$work/invoice.csv"
curl -sS --fail-with-body "$provider_url/invoice?raised=gpt-4o-2024-08-06&from=$month-16" > "$work/raised.csv"
show reconcile openai "$work/invoice.csv"
show_failure reconcile openai "$work/raised.csv"

bulkhead statement show "$month" --tenant fraud -f "$work/statement"
bulkhead audit key > "$work/key"
kill "$node"; wait "$node" || true; node=
echo; echo "# With the node stopped, verify the statement with bulkhead and with golang.org/x/mod/sumdb/note"
show statement verify "$work/statement" --key "$work/key" > "$work/verified"
sed -n '2p;$p' "$work/verified"
cat > "$work/check.go" <<'GO'
package main

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/mod/sumdb/note"
)

func main() {
	key, err := os.ReadFile(os.Args[1])
	if err != nil {
		panic(err)
	}
	signed, err := os.ReadFile(os.Args[2])
	if err != nil {
		panic(err)
	}
	verifier, err := note.NewVerifier(strings.TrimSpace(string(key)))
	if err != nil {
		panic(err)
	}
	n, err := note.Open(signed, note.VerifierList(verifier))
	if err != nil {
		fmt.Println("rejected:", err)
		os.Exit(1)
	}
	fmt.Println("signed by", n.Sigs[0].Name)
}
GO
go build -o "$work/check" "$work/check.go"
echo; echo "\$ check key statement"; "$work/check" "$work/key" "$work/statement"

at=$(($(stat -c %s "$work/statement") / 2))
{ head -c $at "$work/statement"; printf '~'; tail -c +$((at + 2)) "$work/statement"; } > "$work/forged"
[ "$(cmp -l "$work/statement" "$work/forged" | wc -l)" = 1 ] || die "the forged statement must differ in exactly one byte"
echo; echo "# Change one byte of the statement"
show_failure statement verify "$work/forged" --key "$work/key"
echo; echo "\$ check key forged"; ! "$work/check" "$work/key" "$work/forged" || die "the command should have failed"

#!/usr/bin/env bash
# Builds the campaigns and runs one of them on the programs in bin/:
# scripts/rig.sh bench|noisy|masking|fleet|exact|chaos|cluster|mutants|failing|soak|peer [FLAG ...]
# scripts/systemtest/main_test.go has the flags.
set -euo pipefail
cd "$(dirname "$0")/.."
campaign=${1:?a campaign}; shift
tool=$(mktemp -d); trap 'rm -rf "$tool"' EXIT
CGO_ENABLED=0 go test -c -o "$tool/campaign" ./scripts/systemtest
bin=$PWD/bin
(cd scripts/systemtest && exec "$tool/campaign" -test.v -test.run "(?i)^Test$campaign\$" -bin "$bin" "${@/#-short/-test.short}") & rig=$!
# An interrupt must reach the campaign, which undoes what outlives a process.
trap 'kill -TERM "$rig" 2>/dev/null' INT TERM
status=0; wait "$rig" || status=$?
if kill -0 "$rig" 2>/dev/null; then wait "$rig" || status=$?; fi
exit "$status"

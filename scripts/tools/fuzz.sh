#!/usr/bin/env bash
# Runs every fuzz target of the module in turn. The argument is the time for each: a duration, or a
# count such as 3000x, which does not depend on the machine's load.
set -euo pipefail
cd "$(dirname "$0")/../.."
time=${1:-10s}
for pkg in $(grep -rlE '^func Fuzz' --include='*_test.go' . | xargs -n1 dirname | sort -u); do
  targets=$(grep -hoE '^func Fuzz[A-Za-z0-9_]+' "$pkg"/*_test.go | awk '{print $2}')
  for target in $targets; do
    echo "fuzz $pkg $target"
    CGO_ENABLED=1 go test -run '^$' -fuzz "^$target\$" -fuzztime "$time" "$pkg"
  done
done

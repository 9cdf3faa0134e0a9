#!/usr/bin/env bash
# Runs golangci-lint, shellcheck and actionlint. The Go linters are taken from the PATH or from
# conda-forge if possible, and are otherwise built from source.
set -euo pipefail
cd "$(dirname "$0")/../.."

golangci_version=2.12.2
actionlint_version=1.7.12

# Cached findings hold absolute paths. If checkouts share a cache and one is deleted, the exclusions
# that read the source stop matching, so each checkout gets a cache of its own.
checkout_id=$(pwd -P | cksum | cut -d ' ' -f 1)
export GOLANGCI_LINT_CACHE="${XDG_CACHE_HOME:-$HOME/.cache}/bulkhead/golangci-lint-cache/$checkout_id"

# The result depends on the version, so a golangci-lint on the PATH is used only if it matches.
if golangci-lint version 2>/dev/null | grep -qF " $golangci_version "; then
  golangci=(golangci-lint)
elif program=$(scripts/tools/find-program.sh --no-path golangci-lint "golangci-lint=$golangci_version"); then
  golangci=("$program")
else
  golangci=(go run "github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v$golangci_version")
fi
echo "golangci-lint"
"${golangci[@]}" run ./...
if command -v "$(go env CC)" >/dev/null; then
  # These two packages are built only with cgo.
  CGO_ENABLED=1 CGO_CFLAGS='-O2 -Wno-deprecated-declarations' "${golangci[@]}" run ./gpu/nvml ./gpu/bulkhead-gpu
fi

echo "shellcheck"
if ! shellcheck=$(scripts/tools/find-program.sh shellcheck shellcheck --version); then
  echo "shellcheck is not installed. On Debian: apt-get install shellcheck" >&2
  exit 1
fi
git -c safe.directory='*' ls-files -z '*.sh' '.ci/*' | xargs -0 "$shellcheck" --external-sources --source-path=SCRIPTDIR

echo "actionlint"
if program=$(scripts/tools/find-program.sh actionlint actionlint -version); then
  "$program"
else
  go run "github.com/rhysd/actionlint/cmd/actionlint@v$actionlint_version"
fi

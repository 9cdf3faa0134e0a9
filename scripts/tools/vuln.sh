#!/usr/bin/env bash
# Checks the code for known vulnerabilities with govulncheck. GOVULNDB selects another database, such
# as a file:// URL of a local copy.
#
# Exit status: 0 if none were found, 1 if some were found, 2 if the check could not be done.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 2

database=${GOVULNDB:-https://vuln.go.dev}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

GOBIN=$work go install golang.org/x/vuln/cmd/govulncheck@v1.3.0 || exit 2
"$work/govulncheck" -db "$database" ./... 2>"$work/errors"
status=$?
cat "$work/errors" >&2

case $status in
0) exit 0 ;;
3) exit 1 ;; # govulncheck's status for findings
esac
if grep -qE 'fetching vulnerabilities|creating client' "$work/errors"; then
  echo "NOT CHECKED: govulncheck cannot reach its database at $database. Set GOVULNDB to use a mirror." >&2
fi
exit 2

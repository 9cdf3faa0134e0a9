#!/usr/bin/env bash
# Usage: licenses.sh PROGRAM...
#
# Prints Bulkhead's license and those of the model catalog and the modules in the programs. Run it in the
# root of the repository.
set -euo pipefail
cat LICENSE
printf '\n======== model catalog\n\n'
cat configs/providers/catalog/NOTICE
go version -m "$@" | awk '$1 == "dep" {print $2}' | sort -u | xargs go list -m -f '{{.Path}} {{.Dir}}' | while read -r module dir; do
	printf '\n======== %s\n\n' "$module"
	find "$dir" -maxdepth 1 -type f -iregex '.*/\(licen[cs]e\|copying\|notice\)[^/]*' -print0 | sort -z | xargs -0r cat
done

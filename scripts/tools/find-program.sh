#!/usr/bin/env bash
# Prints the path of the program $1: the one on the PATH if it can do `$1 ${@:3}`, or, where there
# is micromamba, that of conda-forge's package $2, which is installed into the cache once. Else it fails.
set -euo pipefail
found=$(command -v "$1" || true)
if [ -z "$found" ] || ! "$found" "${@:3}" >/dev/null 2>&1; then
  command -v micromamba >/dev/null
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/bulkhead/$2
  found=$prefix/bin/$1
  [ -x "$found" ] || micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "$2" >&2
fi
readlink -f "$found"

#!/usr/bin/env bash
# Usage: find-program.sh [--no-path] PROGRAM PACKAGE [ARG...]
#
# Prints the path of PROGRAM. It prefers the program on the PATH, provided that `PROGRAM ARG...`
# succeeds and --no-path is not given. Otherwise it installs the conda-forge package PACKAGE into the
# user's cache with micromamba. It fails if neither is possible.
set -euo pipefail

if [ "$1" = --no-path ]; then
  shift
elif found=$(command -v "$1") && "$found" "${@:3}" >/dev/null 2>&1; then
  readlink -f "$found"
  exit
fi

prefix=${XDG_CACHE_HOME:-$HOME/.cache}/bulkhead/$2
if [ ! -x "$prefix/bin/$1" ]; then
  command -v micromamba >/dev/null
  micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge "$2" >&2
fi
readlink -f "$prefix/bin/$1"

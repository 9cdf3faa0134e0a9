#!/usr/bin/env bash
# Usage: find-program.sh [--no-path] PROGRAM PACKAGE [ARG...]
#
# Prints the path of a program, installing it if necessary:
#
#   find-program.sh PROGRAM CONDA_PACKAGE [PROBE_ARG ...]
#
# It uses the program on the PATH if `PROGRAM PROBE_ARG ...` succeeds. Otherwise it installs the
# conda-forge package into the user's cache with micromamba, and fails if there is no micromamba.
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

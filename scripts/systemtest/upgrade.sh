#!/usr/bin/env bash
# Tests rolling upgrades. It builds another revision, then switches the nodes of a three-node
# cluster between that build and the one in bin/ under load and faults, and verifies all
# guarantees. Needs root, iproute2 and nftables.
#
#   scripts/systemtest/upgrade.sh REVISION [FAULTS] [SEED]
set -euo pipefail
cd "$(dirname "$0")/../.."
revision=${1:?usage: upgrade.sh REVISION [FAULTS] [SEED]}

other=$(mktemp -d)
trap 'git worktree remove --force "$other/src"; rm -rf "$other"' EXIT
git worktree add --quiet --detach "$other/src" "$revision"
make --quiet -C "$other/src" build

go run ./scripts/systemtest cluster -other "$other/src/bin" -faults "${2:-40}" ${3:+-seed "$3"} \
	-only upgrade,kill,restart,transfer,power-cut,cut-off,wipe

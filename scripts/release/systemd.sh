#!/usr/bin/env bash
# Boots a copy of the Debian system in the directory $1 under systemd-nspawn, installs the deb from
# dist/ with apt, and runs the real unit: first as shipped, then with root.conf and the cluster key as
# a systemd credential. Needs root, and a system created with:
#   debootstrap --variant=minbase --include=systemd bookworm DIR
# Cgroups are not required, because nspawn delegates none on a host with cgroup v1.
set -euo pipefail
debian=$(realpath "${1:?usage: systemd.sh DEBIAN_DIR}")
cd "$(dirname "$0")/../.."
. scripts/release/checks.sh
work=$(mktemp -d /var/tmp/bulkhead-systemd-XXXXXX)
cp -a "$debian" "$work/root"
cp dist/*.deb "$work/root/bulkhead.deb"
SYSTEMD_SECCOMP=0 systemd-nspawn -q -b -D "$work/root" -M "bulkhead-$$" --register=no --keep-unit --private-network >"$work/console" 2>&1 &
machine=$!
trap '[ $? = 0 ] || inside journalctl -u "bulkhead*" -n 30 -o cat || true; kill $machine; wait; rm -rf "$work"' EXIT
inside() { nsenter -t "$pid" -a "$@"; }
node() { inside bulkhead --token-file /var/lib/bulkhead/admin.token "$@"; }
booted() { pid=$(pgrep -P $machine -x systemd) && inside systemctl is-active multi-user.target; }

await booted
inside apt-get install -qq --no-install-recommends /bulkhead.deb >/dev/null
inside systemctl enable --now bulkhead
ready
first_key
check_served
inside install -d -m 700 -o bulkhead /var/backups/bulkhead
inside systemctl start bulkhead-backup
echo "systemd: the unit serves requests, and the backup works"

inside sh -e <<'STRICT'
systemctl stop bulkhead
install -D -m 644 -t /etc/systemd/system/bulkhead.service.d /usr/share/bulkhead/root.conf
systemd-creds encrypt --name=cluster-key /var/lib/bulkhead/cluster.key /etc/bulkhead/cluster-key.cred
rm /var/lib/bulkhead/cluster.key
sed -i 's/, key_file: [^}]*//; s/mode: standard/mode: standard, require: [uid]/' /etc/bulkhead/server.yaml
systemctl daemon-reload
systemctl start bulkhead
STRICT
ready
check_served
await has_served 2
echo "systemd: it serves requests with root.conf and an encrypted key"

inside apt-get purge -qq bulkhead >/dev/null
! inside systemctl is-active --quiet bulkhead || die "the node outlives its package"
echo "systemd: all checks passed"

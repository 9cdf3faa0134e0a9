#!/bin/sh
# Creates the user and, on a machine without a node, a cluster key. It starts and restarts nothing,
# because the nodes of a cluster must be upgraded one at a time.
set -e
systemd-sysusers bulkhead.conf
if [ -z "$(ls -A /var/lib/bulkhead 2>/dev/null)" ] && [ ! -e /etc/bulkhead/cluster-key.cred ]; then
	install -d -m 700 -o bulkhead -g bulkhead /var/lib/bulkhead
	od -An -v -N32 -tx1 /dev/urandom | tr -d ' \n' | (umask 077; set -C; cat >/var/lib/bulkhead/cluster.key)
	chown -h bulkhead:bulkhead /var/lib/bulkhead/cluster.key
	echo "bulkhead: keep a copy of /var/lib/bulkhead/cluster.key. Next: systemctl enable --now bulkhead"
fi
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	if systemctl is-active --quiet bulkhead; then
		echo "bulkhead: the old version still runs. Next: bulkhead upgrade --check, then systemctl restart bulkhead"
	fi
fi

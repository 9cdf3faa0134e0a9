#!/bin/sh
# /var/lib/bulkhead and its user remain even after a purge, because it holds bills and the audit log.
set -e
if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi

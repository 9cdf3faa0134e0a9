#!/usr/bin/env bash
# Tests the console in the system's Chromium. Run `make build` first. Screenshots are saved in
# $BROWSER_SHOTS (default: bin/screenshots). UPDATE=1 also updates docs/console and needs pngquant.
set -eu
cd "$(dirname "$0")/../../.."
CHROMIUM=${CHROMIUM:-$(command -v chromium || command -v chromium-browser)} || { echo "Chromium is needed: apt install chromium"; exit 1; }
BROWSER_SHOTS=${BROWSER_SHOTS:-$PWD/bin/screenshots}
export CHROMIUM BROWSER_SHOTS
for dir in scripts/compat/browser scripts/compat/idp/oidc-provider; do
	[ $dir/node_modules/.package-lock.json -nt $dir/package-lock.json ] || (cd $dir && npm ci --ignore-scripts --no-audit --no-fund)
done
go test -trimpath -vet=off -count=1 -v -timeout 30m -run 'TestEveryPageRendersInChromium$' ./supervisor/internal/console
node scripts/compat/browser/walkthrough.mjs
if [ -n "${UPDATE:-}" ]; then
	for shot in "$BROWSER_SHOTS"/docs/*.png; do
		pngquant --force --strip --nofs --output "docs/console/${shot##*/}" 48 "$shot"
	done
fi

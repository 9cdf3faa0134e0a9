#!/usr/bin/env bash
# Tests the console in the system's Chromium. Run `make build` first. Screenshots are saved in
# $BROWSER_SHOTS (default: bin/screenshots). UPDATE=1 also copies those of the demo to docs and needs pngquant.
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
node scripts/compat/browser/demo.mjs
if [ -n "${UPDATE:-}" ]; then
	for shot in overview-light overview-dark tenant-light requests-light request-light statement-light; do
		pngquant --force --strip --nofs --output "docs/console/$shot.png" 48 "$BROWSER_SHOTS/demo/$shot-1440.png"
	done
	cp "$BROWSER_SHOTS/demo/top.svg" docs/top.svg
fi

#!/usr/bin/env bash
# Packages the programs in bin/ into dist/ as a deb, an rpm, a tarball and a container image, with an
# SBOM and checksums. The checksums are signed if SIGNING_KEY names an SSH key. Needs jq, podman and
# Debian's ca-certificates, but neither root nor a registry. For reproducibility, all timestamps are
# SOURCE_DATE_EPOCH, which defaults to the time of the last commit.
set -euo pipefail
cd "$(dirname "$0")/../.."
umask 022
nfpm=github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.45.0
export LC_ALL=C TZ=UTC SOURCE_DATE_EPOCH ARCH RELEASE STAGE
: "${SOURCE_DATE_EPOCH:=$(git -c safe.directory='*' log -1 --format=%ct)}"
created=$(date -d "@$SOURCE_DATE_EPOCH" +%FT%TZ)
ARCH=$(go env GOARCH)

# Versions as dpkg and rpm order them: 0.0.0+TIME.COMMIT < 1.2.0~rc1 < 1.2.0 < 1.2.0+3.gCOMMIT.
version=$(bin/bulkhead --version)
case $version in
v[0-9]*) RELEASE=$(sed -E 's/^v//; s/-(alpha|beta|rc)/~\1/; s/-/+/; s/-/./g' <<<"$version") ;;
*) RELEASE=0.0.0+${created//[!0-9]/}.${version//-/.} ;;
esac
name=bulkhead_${RELEASE}_$ARCH

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
STAGE=$work/usr
doc=$STAGE/share/doc/bulkhead

# archive ARGS writes a reproducible tar file, without owners or real timestamps.
archive() { tar --format=gnu --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" -c "$@"; }
digest() { sha256sum "$1" | cut -d' ' -f1; }

# stage creates the tree that is installed below /usr. The common adapters are linked into the worker.
stage() {
	install -D -t "$STAGE/bin" bin/bulkhead bin/bulkhead-worker
	if [ -e bin/bulkhead-gpu ]; then install -t "$STAGE/bin" bin/bulkhead-gpu; fi
	install -D -m 644 -t "$STAGE/lib/systemd/system" configs/systemd/*.{service,timer}
	install -D -m 644 configs/systemd/bulkhead.sysusers "$STAGE/lib/sysusers.d/bulkhead.conf"
	install -D -m 644 -t "$STAGE/share/bulkhead" configs/systemd/*.conf configs/*.yaml
	install -D -m 644 -t "$STAGE/share/bulkhead/monitoring" configs/monitoring/{prometheus.yml,alerts.yml,dashboard.json}
	install -D -m 644 -t "$doc" SECURITY.md CHANGELOG.md
	install -D -m 644 <(bin/bulkhead completion bash) "$STAGE/share/bash-completion/completions/bulkhead"
	install -D -m 644 <(bin/bulkhead completion zsh) "$STAGE/share/zsh/vendor-completions/_bulkhead"
	install -D -m 644 <(bin/bulkhead completion fish) "$STAGE/share/fish/vendor_completions.d/bulkhead.fish"
	bin/bulkhead man "$STAGE/share/man/man1"
	gzip -9n "$STAGE"/share/man/man1/*
}

# sbom lists, in CycloneDX 1.5, the modules that the linker recorded in each program.
sbom() {
	local program
	for program in "$STAGE"/bin/*; do
		go version -m -json "$program" | jq --arg name "${program##*/}" --arg sum "$(digest "$program")" '{$name, $sum, modules: (
			.Deps + [{Path: "stdlib", Version: (.GoVersion | ltrimstr("go"))}] |
			map({type: "library", name: .Path, version: .Version, purl: "pkg:golang/\(.Path)@\(.Version | @uri)"} | .["bom-ref"] = .purl))}'
	done | jq -s --arg version "$version" --arg timestamp "$created" '{
		bomFormat: "CycloneDX", specVersion: "1.5", version: 1,
		metadata: {$timestamp, component: {type: "application", name: "bulkhead", $version, licenses: [{license: {id: "Apache-2.0"}}]}},
		components: (map({type: "application", "bom-ref": .name, name, $version, hashes: [{alg: "SHA-256", content: .sum}]}) + (map(.modules[]) | unique)),
		dependencies: map({ref: .name, dependsOn: [.modules[].purl]})}'
}

# image FILE builds the Dockerfile with the programs in bin/ in place of its build stage. It uses a
# temporary store. It builds in the OCI format, because Docker's records random container IDs, and saves
# a Docker archive, which every version of Docker and podman loads.
image() {
	local podman=(podman --root "$work/store" --runroot "$work/run" --storage-driver vfs --events-backend none)
	scripts/release/rootfs.sh "$work/build/rootfs"
	"${podman[@]}" build --quiet --format oci --layers=false --timestamp "$SOURCE_DATE_EPOCH" --identity-label=false \
		--build-context "build=$work/build" --build-arg "VERSION=$version" \
		--tag localhost/bulkhead --file configs/container/Dockerfile "$work/build" >/dev/null
	"${podman[@]}" save --quiet --output "$1" localhost/bulkhead
	"${podman[@]}" rmi --all --force >/dev/null # Without root, only podman can delete the files of other UIDs.
}

rm -rf dist
mkdir dist
stage
scripts/release/licenses.sh "$STAGE"/bin/* >"$doc/copyright"
sbom >"dist/$name.cdx.json"
find "$STAGE" -exec touch -d "$created" {} +
for format in deb rpm; do
	go run -trimpath $nfpm package --config scripts/release/nfpm.yaml --target "dist/$name.$format" >/dev/null
done
archive -C "$work" --exclude bin/bulkhead-gpu --transform "s/^usr/$name/" usr | gzip -n >"dist/$name.tar.gz"
image "dist/$name.image.tar"

cd dist
sha256sum bulkhead_* | tee SHA256SUMS
if [ -z "${SIGNING_KEY:-}" ]; then
	echo "release: SHA256SUMS is not signed: SIGNING_KEY is not set" >&2
else
	(cd .. && ssh-keygen -q -Y sign -n file -f "$SIGNING_KEY" dist/SHA256SUMS)
fi

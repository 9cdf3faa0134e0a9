#!/usr/bin/env bash
# Packages the programs in bin/ into dist/ as a deb, an rpm, a tarball and an OCI image, with an SBOM
# and checksums. The checksums are signed if SIGNING_KEY names an SSH key. Needs jq and Debian's
# ca-certificates, but neither root nor a container daemon. For reproducibility, all timestamps are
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
	install -D -m 644 -t "$STAGE/share/bulkhead" configs/systemd/*.conf configs/*.yaml configs/cluster/*.yaml
	install -D -m 644 -t "$STAGE/share/bulkhead/monitoring" configs/monitoring/{prometheus.yml,alerts.yml,board.json}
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

# licenses prints Bulkhead's license and those of the model catalog and the modules in the programs.
licenses() {
	local module dir
	cat LICENSE
	printf '\n======== model catalog\n\n'
	cat configs/providers/catalog/NOTICE
	go version -m "$STAGE"/bin/* | awk '$1 == "dep" {print $2}' | sort -u | xargs go list -m -f '{{.Path}} {{.Dir}}' | while read -r module dir; do
		printf '\n======== %s\n\n' "$module"
		find "$dir" -maxdepth 1 -type f -iregex '.*/\(licen[cs]e\|copying\|notice\)[^/]*' -print0 | sort -z | xargs -0r cat
	done
}

# blob TYPE stores its input in the image and prints the descriptor.
blob() {
	cat >"$work/$1"
	jq -n --arg mediaType "application/vnd.oci.image.$1" --arg digest "sha256:$(digest "$work/$1")" --argjson size "$(stat -c %s "$work/$1")" '$ARGS.named'
	mv "$work/$1" "$work/image/blobs/sha256/$(digest "$work/$1")"
}

# image writes an OCI image layout (image-spec 1.1), with the manifest.json that Docker before 25 reads.
image() {
	local root=$work/root layer config
	mkdir -p "$work/image/blobs/sha256" "$root"/{data,etc/ssl/certs}
	mkdir -m 1777 "$root/tmp"
	install -D -t "$root/usr/bin" bin/bulkhead bin/bulkhead-worker
	install -D -m 644 -t "$root/usr/share/doc/bulkhead" "$doc/copyright"
	# Use Mozilla's certificates, because this machine's bundle may contain private authorities.
	cat /usr/share/ca-certificates/mozilla/*.crt >"$root/etc/ssl/certs/ca-certificates.crt"
	archive -C "$root" data etc tmp usr >"$work/layer"
	layer=$(gzip -n <"$work/layer" | blob layer.v1.tar+gzip)
	config=$(jq -n --arg created "$created" --arg version "$version" --arg layer "sha256:$(digest "$work/layer")" '{
		$created, os: "linux", architecture: env.ARCH, rootfs: {type: "layers", diff_ids: [$layer]}, history: [{$created}],
		config: {
			Entrypoint: ["bulkhead"], Cmd: ("dev --data /data --listen 0.0.0.0:8080 --admin-listen 0.0.0.0:8081 --allow-plain" / " "),
			Env: ["PATH=/usr/bin", "BULKHEAD_TOKEN_FILE=/data/admin.token"], ExposedPorts: {"8080/tcp": {}}, Volumes: {"/data": {}},
			Labels: {"org.opencontainers.image.version": $version, "org.opencontainers.image.licenses": "Apache-2.0"}}}' | blob config.v1+json)
	jq -s '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", config: .[0], layers: .[1:]}' <<<"$config $layer" | blob manifest.v1+json |
		jq '.annotations = {"io.containerd.image.name": "localhost/bulkhead:latest", "org.opencontainers.image.ref.name": "localhost/bulkhead:latest"} |
			{schemaVersion: 2, manifests: [.]}' >"$work/image/index.json"
	jq -s 'map("blobs/" + (.digest | sub(":"; "/"))) | [{Config: .[0], Layers: .[1:], RepoTags: ["localhost/bulkhead:latest"]}]' <<<"$config $layer" >"$work/image/manifest.json"
	echo '{"imageLayoutVersion":"1.0.0"}' >"$work/image/oci-layout"
	archive -C "$work/image" blobs index.json manifest.json oci-layout
}

rm -rf dist
mkdir dist
stage
licenses >"$doc/copyright"
sbom >"dist/$name.cdx.json"
find "$STAGE" -exec touch -d "$created" {} +
for format in deb rpm; do
	go run -trimpath $nfpm package --config scripts/release/nfpm.yaml --target "dist/$name.$format" >/dev/null
done
archive -C "$work" --exclude bin/bulkhead-gpu --transform "s/^usr/$name/" usr | gzip -n >"dist/$name.tar.gz"
image >"dist/$name.oci.tar"

cd dist
sha256sum bulkhead_* | tee SHA256SUMS
if [ -z "${SIGNING_KEY:-}" ]; then
	echo "release: SHA256SUMS is not signed: SIGNING_KEY is not set" >&2
else
	(cd .. && ssh-keygen -q -Y sign -n file -f "$SIGNING_KEY" dist/SHA256SUMS)
fi

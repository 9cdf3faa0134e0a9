# The deb and the rpm. scripts/release/build.sh sets the variables.
name: bulkhead
arch: ${ARCH}
version: ${RELEASE}
version_schema: none
section: net
maintainer: The Bulkhead authors <bulkhead-ai@users.noreply.github.com>
homepage: https://github.com/bulkhead-ai/bulkhead
license: Apache-2.0
description: |-
  AI gateway with one sandboxed process per tenant
  One endpoint for clients of OpenAI's and Anthropic's APIs, with exact limits,
  an encrypted log and a signed bill for each team. It needs no database.
depends: [systemd]
recommends: [ca-certificates]
contents: # patterns, not trees: the rpm must not own the system's folders
  - {src: "${STAGE}/bin/*", dst: /usr/bin, expand: true}
  - {src: "${STAGE}/lib/*", dst: /usr/lib, expand: true}
  - {src: "${STAGE}/share/*", dst: /usr/share, expand: true}
  - {src: "${STAGE}/share/zsh/vendor-completions/_bulkhead", dst: /usr/share/zsh/site-functions/_bulkhead, expand: true, packager: rpm}
  - {src: configs/local.yaml, dst: /etc/bulkhead/server.yaml, type: config|noreplace, file_info: {mode: 0644}}
  - {dst: /usr/share/bulkhead, type: dir}
  - {dst: /usr/share/bulkhead/monitoring, type: dir}
  - {dst: /usr/share/doc/bulkhead, type: dir}
scripts:
  postinstall: scripts/release/postinstall.sh
  preremove: scripts/release/preremove.sh
  postremove: scripts/release/postremove.sh
rpm:
  buildhost: localhost

# The only definition of Bulkhead's image. Build it from the root of the repository:
#
#   docker build -t localhost/bulkhead -f configs/container/Dockerfile .
#
# The image has two static programs and the root certificates, and no shell. `make release` builds it
# with its own programs in place of the build stage. See docs/deploy/containers.md.
ARG GO_IMAGE=docker.io/library/golang:1.26

FROM ${GO_IMAGE} AS build
ARG VERSION=dev
# Set GOPROXY to build with a mirror of the Go module proxy.
ARG GOPROXY=https://proxy.golang.org,direct
WORKDIR /src
COPY . .
RUN make node-programs VERSION="${VERSION}" && scripts/release/rootfs.sh /rootfs

FROM scratch
ARG VERSION=dev
LABEL org.opencontainers.image.title=Bulkhead \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.licenses=Apache-2.0
COPY --from=build /rootfs/system/ /
COPY --from=build --chown=65532:65532 /rootfs/state/ /var/lib/

# The CLI in the container, including the health check `bulkhead health`, uses the files that
# `bulkhead config init` writes for a node.
ENV PATH=/usr/bin \
    BULKHEAD_ADDR=https://localhost:8081 \
    BULKHEAD_CA_FILE=/etc/bulkhead/ca.crt \
    BULKHEAD_TOKEN_FILE=/etc/bulkhead/admin.token
USER 65532:65532
VOLUME /var/lib/bulkhead
EXPOSE 8080 8081 8082
ENTRYPOINT ["bulkhead"]
CMD ["server", "--config", "/etc/bulkhead/server.yaml"]

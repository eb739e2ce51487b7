# Builds the images of the operator with Docker or Podman, on any system. Each image is a target:
#
#   docker buildx build --file Containerfile --target nodeop-controller \
#     --platform linux/amd64,linux/arm64 --tag REGISTRY/nodeop-controller:TAG --push .
#
# On Linux, `cargo xtask image` needs no container engine. See docs/install.md.
ARG RUST_IMAGE=docker.io/library/rust:1.100.1-bookworm

# Cross-compiles on the platform of the builder, because an emulated compiler would take hours.
FROM --platform=$BUILDPLATFORM $RUST_IMAGE AS build
ARG TARGETARCH
WORKDIR /kairos-operator
COPY rust-toolchain.toml .
# Writes the list of its crates into each binary, for scanners.
RUN cargo install cargo-auditable --version 0.7.7 --locked --debug
# In Debian 12, libm.a of libc6-dev-amd64-cross is a linker script with the paths of a native system.
RUN set -eu; \
    case "$TARGETARCH" in \
    amd64) cpu=x86_64 ;; \
    arm64) cpu=aarch64 ;; \
    *) echo "there are no images for $TARGETARCH" >&2; exit 1 ;; \
    esac; \
    if [ "$cpu" != "$(uname -m)" ]; then \
        apt-get update; \
        apt-get install --yes --no-install-recommends \
            "gcc-$(echo "$cpu" | tr _ -)-linux-gnu" "libc6-dev-$TARGETARCH-cross"; \
        if [ "$cpu" = x86_64 ]; then \
            sed -i 's,/usr/lib/x86_64-linux-gnu/,/usr/x86_64-linux-gnu/lib/,g' \
                /usr/x86_64-linux-gnu/lib/libm.a; \
        fi; \
    fi; \
    rustup target add "$cpu-unknown-linux-gnu"; \
    echo "$cpu" > /cpu
COPY . .
# The version that the binaries report. Set it to the tag.
ARG KAIROS_OPERATOR_VERSION
RUN set -eu; \
    target="$(cat /cpu)-unknown-linux-gnu"; \
    RUSTFLAGS="-C target-feature=+crt-static -C linker=$(cat /cpu)-linux-gnu-gcc" \
        cargo auditable build --release --locked --target "$target" --bins \
        --package artifact-controller --package node-agent --package node-labeller \
        --package nodeop-controller --package upgrade-controller --package kubectl-kairos; \
    mkdir /out; \
    find "target/$target/release" -maxdepth 1 -type f -perm -100 -exec cp {} /out \; ; \
    rm -r target

FROM scratch AS empty
ARG KAIROS_OPERATOR_VERSION
LABEL org.opencontainers.image.description="Part of an independent operator for Kairos." \
      org.opencontainers.image.licenses=Apache-2.0 \
      org.opencontainers.image.version=$KAIROS_OPERATOR_VERSION
COPY LICENSE deploy/licenses/crates.txt deploy/licenses/glibc.txt /licenses/
USER 65532:65532

FROM empty AS artifact-controller
COPY --from=build /out/artifact-controller /out/artifact-worker /
ENTRYPOINT ["/artifact-controller"]
LABEL org.opencontainers.image.title=artifact-controller

FROM empty AS kubectl-kairos
COPY --from=build /out/kubectl-kairos /
ENTRYPOINT ["/kubectl-kairos"]
LABEL org.opencontainers.image.title=kubectl-kairos
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /usr/share/doc/ca-certificates/copyright /licenses/ca-certificates.txt

FROM empty AS node-labeller
COPY --from=build /out/node-labeller /out/node-labeller-detect /
ENTRYPOINT ["/node-labeller"]
LABEL org.opencontainers.image.title=node-labeller

FROM empty AS nodeop-controller
COPY --from=build /out/nodeop-controller /out/node-agent /
ENTRYPOINT ["/nodeop-controller"]
LABEL org.opencontainers.image.title=nodeop-controller

FROM empty AS upgrade-controller
COPY --from=build /out/upgrade-controller /
ENTRYPOINT ["/upgrade-controller"]
LABEL org.opencontainers.image.title=upgrade-controller

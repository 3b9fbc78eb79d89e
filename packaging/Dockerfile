# syntax=docker/dockerfile:1
# An image with one static binary, its default settings and licenses: no shell, no libraries, no root user.
#
#   docker build -f packaging/Dockerfile -t dunlin .
#   docker buildx build -f packaging/Dockerfile --platform linux/amd64,linux/arm64 -t dunlin .
#
# For your own program in this workspace: --build-arg PACKAGE=my-server --build-arg BINARY=my-server

FROM rust:1.100-bookworm AS build
# BuildKit sets this, but only if it has no default here.
ARG TARGETARCH
ARG PACKAGE=dunlin-cli
ARG BINARY=dunlin
# With tokens and traces. Your own program may have other features, or none.
ARG FEATURES=full
# The cryptography of TLS needs a C compiler.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends musl-tools \
 && rm -rf /var/lib/apt/lists/*
RUN case "$TARGETARCH" in \
      amd64) echo x86_64-unknown-linux-musl ;; \
      arm64) echo aarch64-unknown-linux-musl ;; \
      *) echo "no target for $TARGETARCH" >&2; exit 1 ;; \
    esac > /target-triple \
 && rustup target add "$(cat /target-triple)"
WORKDIR /src
COPY . .
# For `--version`, since the build has no .git: --build-arg DUNLIN_COMMIT=$(git rev-parse HEAD)
ARG DUNLIN_COMMIT
RUN cargo build --locked --profile dist --package "$PACKAGE" --bin "$BINARY" --features "$FEATURES" --target "$(cat /target-triple)" \
 && install -D "target/$(cat /target-triple)/dist/$BINARY" /image/dunlin \
 && install -D -m 0644 packaging/image.toml /image/etc/dunlin/dunlin.toml \
 && install -D -m 0644 LICENSE-APACHE /image/usr/share/doc/dunlin/LICENSE-APACHE \
 && install -D -m 0644 LICENSE-MIT /image/usr/share/doc/dunlin/LICENSE-MIT \
 && install -D -m 0644 crates/dunlin-scripts/vendor/LICENSES /image/usr/share/doc/dunlin/LICENSE-TYPESCRIPT \
 && install -d -m 0700 /state/dunlin

FROM scratch
# `cargo xtask dist` reads the settings from here: one instruction on each line, with lists as JSON.
LABEL org.opencontainers.image.title="dunlin"
LABEL org.opencontainers.image.licenses="MIT OR Apache-2.0"
COPY --from=build /image/ /
# A voter or a directory store needs a volume at /var/lib/dunlin. The rest can be read-only.
COPY --from=build --chown=65532:65532 /state/ /var/lib/
# A number, because the image has no /etc/passwd.
USER 65532:65532
# Ports for clients (unless PORT is set), other nodes and operators.
EXPOSE 3250 7001 7070
HEALTHCHECK CMD ["/dunlin", "health", "--config", "/etc/dunlin/dunlin.toml"]
ENTRYPOINT ["/dunlin"]
CMD ["serve", "--config", "/etc/dunlin/dunlin.toml"]

# The server in a small image: docker build -t {{name}} . && docker run -p 3250:3250 {{name}}
# The build uses the source of dunlin in third-party/. Dependencies by a path outside of this folder are not found.

FROM rust:1-slim-trixie AS build
WORKDIR /src
COPY . .
# The caches keep the compiled dependencies from one build to the next.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target,id={{name}}-target,sharing=locked \
    cargo build --profile dist --no-default-features && cp target/dist/{{name}} /usr/local/bin/

FROM debian:trixie-slim
COPY --from=build /usr/local/bin/{{name}} /usr/local/bin/{{name}}
COPY dunlin.toml /etc/dunlin.toml
USER 10001
EXPOSE 3250
# SIGTERM drains the node: running requests end, and clients connect to other nodes.
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --start-period=1m CMD ["/usr/local/bin/{{name}}", "health", "--config", "/etc/dunlin.toml"]
ENTRYPOINT ["/usr/local/bin/{{name}}"]
CMD ["serve", "--config", "/etc/dunlin.toml"]

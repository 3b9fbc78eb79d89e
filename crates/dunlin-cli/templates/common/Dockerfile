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
# These override dunlin.toml. The node expands PORT when it starts; `*` covers IPv4 and IPv6.
ENV DUNLIN_CLIENTS__LISTEN='*:${PORT:-3250}'
# Keep serving until the balancer has noticed a stop, and exit with an error if the stop causes a gap.
ENV DUNLIN_NODE__STOP_DELAY=2s DUNLIN_NODE__STRICT_STOP=true
USER 10001
EXPOSE 3250
# SIGTERM drains the node: running requests end, and clients connect to other nodes.
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --start-period=1m CMD ["/usr/local/bin/{{name}}", "health", "--config", "/etc/dunlin.toml"]
ENTRYPOINT ["/usr/local/bin/{{name}}"]
CMD ["serve", "--config", "/etc/dunlin.toml"]

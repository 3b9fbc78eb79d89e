# The server in a small image: docker build -t {{name}} . && docker run -p 3250:3250 {{name}}
# The build uses the source of dunlin in third-party/. Dependencies by a path outside of this folder are not found.

FROM rust:1-slim-trixie AS build
WORKDIR /src
COPY . .
RUN cargo build --profile dist --no-default-features

FROM debian:trixie-slim
COPY --from=build /src/target/dist/{{name}} /usr/local/bin/{{name}}
COPY dunlin.toml /etc/dunlin.toml
USER 10001
EXPOSE 3250
# SIGTERM drains the node: running requests end, and clients connect to other nodes.
STOPSIGNAL SIGTERM
HEALTHCHECK CMD ["/usr/local/bin/{{name}}", "health", "--config", "/etc/dunlin.toml"]
ENTRYPOINT ["/usr/local/bin/{{name}}"]
CMD ["serve", "--config", "/etc/dunlin.toml"]

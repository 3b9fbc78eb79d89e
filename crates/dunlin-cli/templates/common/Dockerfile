# Builds a small image of the server: docker build -t {{name}} . && docker run -p 3250:3250 {{name}}
# To keep the rooms when you replace the container, add `-v {{name}}:/var/lib/dunlin`.
# The build uses dunlin's source in third-party/. It can't see path dependencies outside this directory.

FROM rust:1-slim-trixie AS build
WORKDIR /src
# Compile the dependencies in their own layer, which later builds reuse. Copy any other path dependency here too.
COPY Cargo.toml Cargo.lock* ./
COPY third-party third-party
RUN mkdir src && echo 'fn main() {}' > src/main.rs && cargo build --profile dist --no-default-features
COPY . .
# Without `touch`, Cargo would keep the empty program, which is newer than your files.
RUN touch src/main.rs && cargo build --profile dist --no-default-features && cp target/dist/{{name}} /usr/local/bin/

FROM debian:trixie-slim
COPY --from=build /usr/local/bin/{{name}} /usr/local/bin/{{name}}
COPY dunlin.toml /etc/dunlin.toml
RUN install -d -o 10001 /var/lib/dunlin
# These override dunlin.toml. The node expands PORT when it starts; `*` covers IPv4 and IPv6.
ENV DUNLIN_CLIENTS__LISTEN='*:${PORT:-3250}'
ENV DUNLIN_STORE__DIRECTORY=/var/lib/dunlin
USER 10001
EXPOSE 3250
# SIGTERM drains the node: running requests finish, and clients reconnect to other nodes.
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=5s --start-period=1m CMD ["/usr/local/bin/{{name}}", "health", "--config", "/etc/dunlin.toml"]
ENTRYPOINT ["/usr/local/bin/{{name}}"]
CMD ["serve", "--config", "/etc/dunlin.toml"]

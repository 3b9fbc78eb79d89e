# Builds the game's image: docker build -t {{name}} . && docker run -p 3250:3250 {{name}}
# To keep the rooms when you replace the container, add `-v {{name}}:/etc/dunlin/data`.
# First build the base image in dunlin's repository: docker build -f packaging/Dockerfile -t dunlin .

FROM dunlin
# The base image runs `dunlin serve` and its health check with the dunlin.toml in this directory.
WORKDIR /etc/dunlin
COPY --chown=65532:65532 . .
# The store needs a directory that the node can write to, and this image has no `mkdir`.
COPY --from=dunlin --chown=65532:65532 /var/lib/dunlin data
# This overrides dunlin.toml. The node expands PORT when it starts; `*` covers IPv4 and IPv6.
ENV DUNLIN_CLIENTS__LISTEN='*:${PORT:-3250}'

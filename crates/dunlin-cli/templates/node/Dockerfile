# Builds the game's image: npm install && docker build -t {{name}} . && docker run -p 3250:3250 {{name}}
# To keep the rooms when you replace the container, add `-v {{name}}:/app/data`.
# First build the `dunlin` image in dunlin's repository: docker build -f packaging/Dockerfile -t dunlin .

FROM node:26-slim AS build
WORKDIR /app
COPY package.json package-lock.json ./
COPY third-party third-party
RUN npm ci
COPY . .
RUN npm run build && npm ci --omit=dev && mkdir -p data

FROM node:26-slim
COPY --from=dunlin /dunlin /usr/local/bin/dunlin
COPY --from=build --chown=1000:1000 /app /app
WORKDIR /app
# The image's `node` user. Kubernetes needs a number to verify that it isn't root.
USER 1000:1000
ENV NODE_ENV=production
# This overrides dunlin.toml. The node expands PORT when it starts; `*` covers IPv4 and IPv6.
ENV DUNLIN_CLIENTS__LISTEN='*:${PORT:-3250}'
EXPOSE 3250
HEALTHCHECK CMD ["dunlin", "health", "--config", "dunlin.toml"]
# dunlin receives the stop signal, and keeps Node running until the rooms have moved.
ENTRYPOINT ["dunlin"]
CMD ["serve", "--config", "dunlin.toml"]

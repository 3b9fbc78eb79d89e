# Identical, diskless nodes with PostgreSQL, behind a load balancer. See the README for the commands.

services:
  node:
{{image}}
    deploy:
      replicas: 2
    environment:
      # Nodes that share a database form one cluster.
      DUNLIN_STORE__POSTGRES_URL: postgres://dunlin:${DATABASE_PASSWORD:?see the README}@postgres/dunlin
      # The database replaces the directory that dunlin.toml names.
      DUNLIN_STORE__DIRECTORY: ""
      DUNLIN_CLUSTER__REGISTRY: postgres
      DUNLIN_CLUSTER__LISTEN: "*:7001"
      # $$ stops Compose from expanding your shell's PORT, so the node expands the container's.
      DUNLIN_CLIENTS__LISTEN: "*:$${PORT:-3250}"
      # Trust the client addresses that the load balancer reports from within Docker's networks.
      DUNLIN_CLIENTS__PROXIES: 10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,fc00::/7
      DUNLIN_ADMIN__LISTEN: "*:7070"
      DUNLIN_ADMIN__TOKEN: ${ADMIN_TOKEN:?see the README}{{environment}}
    depends_on:
      postgres: { condition: service_healthy }
    # Docker's default of 10 s can cut a graceful shutdown short.
    stop_grace_period: 30s
    restart: unless-stopped

  balancer:
    image: haproxy:lts
    ports: ["3250:3250"{{ports}}]
    volumes: ["./compose/haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    restart: unless-stopped

  postgres:
    image: postgres:17
    environment:
      POSTGRES_USER: dunlin
      POSTGRES_PASSWORD: ${DATABASE_PASSWORD:?see the README}
    volumes: ["database:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, dunlin]
      interval: 2s
      start_period: 1m
    restart: unless-stopped

volumes:
  database:

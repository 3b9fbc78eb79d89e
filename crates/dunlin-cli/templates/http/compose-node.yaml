    # Build it in dunlin's repository: docker build -f packaging/Dockerfile -t dunlin .
    image: dunlin
    pull_policy: never
    # The node reads dunlin.toml and the secrets from this folder, as their owner.
    user: ${OWNER:?see the README}
    volumes: [".:/etc/dunlin:ro"]
    working_dir: /etc/dunlin
    extra_hosts: ["host.docker.internal:host-gateway"]

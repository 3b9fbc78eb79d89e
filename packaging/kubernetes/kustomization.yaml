# dunlin on Kubernetes 1.31 or newer: three voters, gates, and your backends.
#
#   openssl rand -hex 32 > admin-token && kubectl apply -k .
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
namespace: dunlin
resources:
  - namespace.yaml
  - voters.yaml
  - gates.yaml
  - backends.yaml
  - network.yaml
# For clusters that differ from the assumptions in README.md: components/tls, components/one-machine, components/ipv6.
# For the server API: components/api.
#components: []
configMapGenerator:
  # A changed file changes the name of the ConfigMap, which restarts the pods one after another.
  - name: dunlin-voter
    files: [dunlin.toml=voter.toml]
  - name: dunlin-gate
    files: [dunlin.toml=gate.toml]
  - name: dunlin-backend
    files: [dunlin.toml=backend.toml]
secretGenerator:
  # Create this file yourself, and keep it out of the repository.
  - name: dunlin-admin
    files: [token=admin-token]
images:
  # The image that `packaging/Dockerfile` builds, in your registry.
  - name: dunlin
    newName: registry.example/dunlin
    newTag: 0.2.0
  - name: your-server
    newName: registry.example/your-server
    newTag: 0.2.0

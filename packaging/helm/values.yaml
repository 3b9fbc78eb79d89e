# Values of the chart. values.schema.json refuses names that are not here.

image:
  # Required: the place that you have pushed the image of packaging/Dockerfile to, such as registry.example/dunlin.
  repository: ""
  # Default: the version of the chart's application.
  tag: ""

# The domain of Services in this Kubernetes cluster.
clusterDomain: cluster.local

admin:
  # A Secret with the admin token as `token`. Default: the chart creates one with a random token.
  existingSecret: ""

tls:
  # A Secret with ca.pem, node.pem and node.key for TLS between nodes, such as `dunlin certs` makes them. Default: plain text.
  existingSecret: ""

# Voters store the registry. They serve no clients.
voters:
  # 1, 3 or 5, and only at the installation: later changes need `dunlin members`.
  replicas: 3
  # Whether each voter needs a machine of its own. Set it to false for minikube, kind and Docker Desktop.
  separateMachines: true
  storage:
    size: 4Gi
    # Default: the cluster's default class.
    className: ""
    # ReadWriteOnce for volumes without a CSI driver.
    accessMode: ReadWriteOncePod
  resources:
    requests: { cpu: 100m, memory: 128Mi }
    limits: { memory: 2Gi }
  # Further settings as environment variables, such as { name: DUNLIN_LOG__LEVEL, value: debug }.
  env: []

# Gates hold the connections of clients.
gates:
  replicas: 2
  service:
    type: LoadBalancer
    port: 3250
    annotations: {}
  resources:
    requests: { cpu: "1", memory: 512Mi }
    limits: { memory: 2Gi }
  env: []

# Backends run your services: a program that passes its `App` to `dunlin_node::run`.
backends:
  replicas: 0
  image: ""
  resources:
    requests: { cpu: "1", memory: 512Mi }
    limits: { memory: 2Gi }
  env: []

networkPolicy:
  # Only nodes can reach the cluster port.
  enabled: true
  # The namespace of Prometheus, which can reach the admin port.
  monitoringNamespace: monitoring

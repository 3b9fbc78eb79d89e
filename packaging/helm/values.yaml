# Values of the chart. values.schema.json rejects names that are not here.

# The prefix of all object names. Default: the name of the release. Don't change it after the installation.
fullnameOverride: ""

image:
  # Required: the place that you have pushed the image of packaging/Dockerfile or of your project to.
  repository: ""
  # Default: the version of the chart's application, unless there is a digest. Quote a number in a file.
  tag: ""
  # Pins the image, as in sha256:….
  digest: ""
  # Always, IfNotPresent or Never. Default: that of Kubernetes.
  pullPolicy: ""
# Secrets for a private registry, such as { name: registry }.
imagePullSecrets: []

serviceAccount:
  # Whether the chart creates the account of the pods. dunlin needs no permissions in Kubernetes.
  create: false
  # Default: the name of the release if the chart creates the account, otherwise the default account of the namespace.
  name: ""
  annotations: {}

# The domain of Services in this Kubernetes cluster.
clusterDomain: cluster.local

# Whether nodes listen on IPv6 as well as IPv4. Required where pods have only IPv6 addresses.
ipv6: false

# Sets `cluster.balance`. With it, nodes also get the label `version`, so load moves only within one version.
balance: true

# Settings of all nodes, as in docs/configuration.md, such as { log: { level: debug } }. Each role has `settings`, too.
settings: {}

admin:
  # A Secret with the admin token as `token`. Default: a random token that upgrades keep.
  existingSecret: ""
  # Also `helm template` and Argo CD write a random token to NAME-admin. It changes with each rendering.
  randomToken: false

tls:
  # A Secret with ca.pem, node.pem and node.key for TLS between nodes, such as `dunlin certs` makes them. Default: plain text.
  existingSecret: ""

# The store of rooms and channels. With `voters.replicas: 0` it is the registry, too.
postgres:
  # A Secret with the URL of the database. Default: no store.
  existingSecret: ""
  # The key of the URL in that Secret.
  key: url

# The server API, on the gates, behind the Service NAME-api.
api:
  # A Secret with api-keys.toml, such as `dunlin key` writes it. Default: no API.
  existingSecret: ""
  service:
    port: 7080
    annotations: {}

# Gates hold the connections of clients. Without voters and backends they run the services of the image, too.
gates:
  replicas: 2
  # Leaves the number of pods to an autoscaler or to `kubectl scale`.
  autoscaled: false
  service:
    type: LoadBalancer
    # As in a Service. Default: those of Kubernetes.
    loadBalancerClass: ""
    # With `ipv6`, PreferDualStack makes the Service dual-stack.
    ipFamilyPolicy: ""
    port: 3250
    annotations: {}

  # Voters and backends take all of the following values, too.
  # A gate or backend is full at 0.8 of its memory limit, and of its CPU limit or else its CPU request. To override that,
  # set `node.memory` or `node.cores`.
  resources:
    requests: { cpu: "1", memory: 512Mi }
    limits: { memory: 2Gi }
  # Settings of this role, such as `clients.jwt`, `http_services` and `webhooks`. A change restarts its pods, one after another.
  settings: {}
  # Further settings as environment variables, such as { name: DUNLIN_LOG__LEVEL, value: debug }.
  env: []
  # Names of Secrets. Each becomes the folder /etc/dunlin-secrets/NAME, whose files follow changes of the Secret.
  secrets: []
  # As in a pod and its container. Files of a mount with `subPath` do not follow changes.
  volumes: []
  volumeMounts: []
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  podAnnotations: {}
  podLabels: {}
  # Time for which a pod continues after it was asked to stop: as long as the load balancer needs to remove a target.
  preStopSeconds: 10
  # Must be longer than preStopSeconds and node.stop_timeout (20 s) together.
  terminationGracePeriodSeconds: 45
  # Time for which a new pod is ready before an old one stops: as long as the load balancer needs to add a target.
  minReadySeconds: 0

# Voters store the registry. They serve no clients.
voters:
  # 1, 3 or 5; or 0 with `postgres`, which needs no volume. The chart rejects a change after the installation.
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

# Backends run your services: a program that passes its `App` to `dunlin_node::run`.
backends:
  replicas: 0
  # As for gates. `replicas` must still be above 0, or there are no backends.
  autoscaled: false
  image: ""
  resources:
    requests: { cpu: "1", memory: 512Mi }
    limits: { memory: 2Gi }

networkPolicy:
  # Only nodes can reach the cluster port.
  enabled: true
  # The namespace of Prometheus, which can reach the admin port.
  monitoringNamespace: monitoring
  # Peers that can reach the server API, as in `from` of a NetworkPolicy. Default: the pods of this namespace.
  apiFrom: []
  egress:
    # Whether nodes can only reach each other, DNS, and what `rules` allows. Needed in a namespace that denies egress by default.
    enabled: false
    # As in `egress` of a NetworkPolicy: your database, your web application, and the keys of your login service.
    rules: []

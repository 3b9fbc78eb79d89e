# Values that use everything that the chart offers.
image: { repository: registry.example/dunlin, pullPolicy: Always }
imagePullSecrets: [{ name: registry }]
serviceAccount: { create: true, annotations: { example.com/role: dunlin } }
settings:
  log: { level: debug }
  cluster: { labels: { example.com/tier: 'a "b" & c' } }
admin: { existingSecret: admin }
tls: { existingSecret: node }
postgres: { existingSecret: database, key: uri }
api: { existingSecret: keys, service: { port: 80 } }
gates:
  secrets: [shop, certificate]
  volumes: [{ name: login, configMap: { name: login } }]
  volumeMounts: [{ name: login, mountPath: /etc/login }]
  settings:
    node: { stop_timeout: 1m 10s }
    clients:
      connections_max: 2000000
      tls: { certificate: /etc/dunlin-secrets/certificate/gate.pem, key: /etc/dunlin-secrets/certificate/gate.key }
      login: { url: "http://shop.shop.svc/login/", secret_file: /etc/dunlin-secrets/shop/secret }
    http_services:
      Chat: { url: "http://shop.shop.svc/chat", secret_file: /etc/dunlin-secrets/shop/secret, requests_max: 32, idempotent: [history] }
    webhooks:
      shop: { url: "http://shop.shop.svc/events/", secret_file: /etc/dunlin-secrets/shop/secret }
  nodeSelector: { pool: edge }
  tolerations: [{ key: edge, operator: Exists }]
  priorityClassName: high
  podAnnotations: { example.com/team: chat }
  podLabels: { team: chat, app.kubernetes.io/name: other }
  preStopSeconds: 120
  terminationGracePeriodSeconds: 200
  minReadySeconds: 60
voters:
  minReadySeconds: 5
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - { topologyKey: rack, labelSelector: { matchLabels: { app: database } } }
backends: { image: "server:1", replicas: 2, secrets: [shop] }
networkPolicy:
  apiFrom: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: shop } } }]
  egress:
    enabled: true
    rules: [{ to: [{ namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: shop } } }] }]

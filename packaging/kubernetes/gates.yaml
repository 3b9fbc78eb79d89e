# Gates, which hold the connections of clients, behind a TCP load balancer. Any gate can serve any client.
apiVersion: v1
kind: Service
metadata:
  name: gate
  labels: &labels
    app.kubernetes.io/name: gate
    app.kubernetes.io/part-of: dunlin
spec:
  type: LoadBalancer
  # Gates see the addresses of clients, which some limits need.
  externalTrafficPolicy: Local
  selector: *labels
  ports:
    - { name: clients, port: 3250, targetPort: clients }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gate
  labels: &labels
    app.kubernetes.io/name: gate
    app.kubernetes.io/part-of: dunlin
spec:
  replicas: 2
  # Raise it to the time that the load balancer needs to add a target.
  minReadySeconds: 0
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      # The delay of preStop, then stop_timeout (20 s), and a margin.
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: { matchLabels: *labels }
      containers:
        - name: dunlin
          image: dunlin
          args: [serve, --config, /etc/dunlin/dunlin.toml]
          env:
            - name: POD
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_IP
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: DUNLIN_NODE__NAME
              value: $(POD)
            - name: DUNLIN_CLUSTER__ADVERTISE
              value: $(POD_IP):7001
            - name: DUNLIN_ADMIN__ADVERTISE
              value: http://$(POD_IP):7070
            # The node is full at 0.8 of these. If you set a CPU limit, name `limits.cpu` here.
            - name: MILLICORES
              valueFrom: { resourceFieldRef: { resource: requests.cpu, divisor: 1m } }
            - name: DUNLIN_NODE__CORES
              value: $(MILLICORES)m
            - name: DUNLIN_NODE__MEMORY
              valueFrom: { resourceFieldRef: { resource: limits.memory } }
          ports:
            - { name: clients, containerPort: 3250 }
            - { name: cluster, containerPort: 7001 }
            - { name: admin, containerPort: 7070 }
          # The node may wait long for its voters, which is no reason to restart it.
          startupProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 2
            failureThreshold: 60
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 2
            failureThreshold: 2
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
            failureThreshold: 6
          lifecycle:
            # New connections arrive for a moment after the pod is asked to stop. Raise it to the time that the load balancer needs to remove a target.
            preStop: { sleep: { seconds: 10 } }
          resources:
            requests: { cpu: "1", memory: 512Mi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/dunlin, readOnly: true }
            - { name: admin, mountPath: /etc/dunlin-admin, readOnly: true }
            - { name: secrets, mountPath: /etc/dunlin-secrets, readOnly: true }
      volumes:
        - name: config
          configMap: { name: dunlin-gate }
        - name: admin
          secret: { secretName: dunlin-admin, defaultMode: 0440 }
        # Your files for `secret_file`, `keys_file` and certificates. They follow changes of the Secret without a restart.
        - name: secrets
          secret: { secretName: dunlin-secrets, defaultMode: 0440, optional: true }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gate
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: gate
      app.kubernetes.io/part-of: dunlin

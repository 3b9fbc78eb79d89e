{{/* Templates of a node. Their argument is a dictionary: `root`, the chart's scope; `role`: voter, gate or backend; `values` of the role. */}}

{{- define "dunlin.labels" -}}
app.kubernetes.io/name: dunlin
app.kubernetes.io/instance: {{ .root.Release.Name }}
app.kubernetes.io/component: {{ .role }}
{{- end }}

{{/* The host of a voter, with its ID or the name of its pod: dictionary of `root` and `pod`. */}}
{{- define "dunlin.voterHost" -}}
{{ .pod }}.{{ .root.Release.Name }}-voters.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{- define "dunlin.adminSecret" -}}
{{ .root.Values.admin.existingSecret | default (printf "%s-admin" .root.Release.Name) }}
{{- end }}

{{/* The configuration file. */}}
{{- define "dunlin.config" -}}
{{- $scheme := ternary "https" "http" (ne .root.Values.tls.existingSecret "") }}
{{- $root := .root }}
[node]
{{- if ne .role "backend" }}
services = []
{{- end }}
stop_timeout = "20s"
{{- if eq .role "gate" }}
[clients]
listen = ["0.0.0.0:3250"]
{{- end }}
[cluster]
listen = "0.0.0.0:7001"
[cluster.voters]
{{- range $id := untilStep 1 (int (add1 .root.Values.voters.replicas)) 1 }}
{{ $id }} = "{{ $scheme }}://{{ include "dunlin.voterHost" (dict "root" $root "pod" (printf "%s-voter-%d" $root.Release.Name $id)) }}:7001"
{{- end }}
[cluster.timing]
# Kubernetes waits up to 5 minutes between restarts, so a node waits for its voters instead of ending.
join_timeout = "24h"
{{- if .root.Values.tls.existingSecret }}
[cluster.tls]
authority = "/etc/dunlin-node/ca.pem"
certificate = "/etc/dunlin-node/node.pem"
key = "/etc/dunlin-node/node.key"
{{- end }}
[admin]
listen = "0.0.0.0:7070"
token_file = "/etc/dunlin-admin/token"
[log]
format = "json"
{{- end }}

{{/* Metadata and spec of the pods. */}}
{{- define "dunlin.pod" -}}
{{- $repository := required "image.repository is required: build packaging/Dockerfile, and push the image to your registry" .root.Values.image.repository }}
{{- $image := printf "%s:%s" $repository (.root.Values.image.tag | default .root.Chart.AppVersion) }}
{{- $host := ternary (include "dunlin.voterHost" (dict "root" .root "pod" "$(POD)")) "$(POD_IP)" (eq .role "voter") }}
metadata:
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
  annotations:
    # A changed configuration restarts the pods, one after another.
    checksum/config: {{ include "dunlin.config" . | sha256sum }}
spec:
  automountServiceAccountToken: false
  # The delay of preStop, then stop_timeout, and a margin.
  terminationGracePeriodSeconds: 45
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: { type: RuntimeDefault }
  {{- if and (eq .role "voter") .values.separateMachines }}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels:
              {{- include "dunlin.labels" . | nindent 14 }}
  {{- end }}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: {{ ternary "topology.kubernetes.io/zone" "kubernetes.io/hostname" (eq .role "voter") }}
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels:
          {{- include "dunlin.labels" . | nindent 10 }}
  containers:
    - name: dunlin
      image: {{ ternary .values.image $image (eq .role "backend") | quote }}
      args: [serve, --config, /etc/dunlin/dunlin.toml]
      env:
        - name: POD
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - name: POD_IP
          valueFrom: { fieldRef: { fieldPath: status.podIP } }
        - name: DUNLIN_NODE__NAME
          value: $(POD)
        - name: DUNLIN_CLUSTER__ADVERTISE
          value: {{ $host }}:7001
        - name: DUNLIN_ADMIN__ADVERTISE
          value: http://{{ $host }}:7070
        {{- if eq .role "voter" }}
        - name: DUNLIN_CLUSTER__VOTER__ID
          valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
        - name: DUNLIN_CLUSTER__VOTER__DIR
          value: /var/lib/dunlin/voter
        {{- end }}
        {{- with .values.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        {{- if eq .role "gate" }}
        - { name: clients, containerPort: 3250 }
        {{- end }}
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
      {{- if eq .role "gate" }}
      lifecycle:
        # New connections arrive for a moment after the pod was told to stop.
        preStop: { sleep: { seconds: 10 } }
      {{- end }}
      resources:
        {{- toYaml .values.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: config, mountPath: /etc/dunlin, readOnly: true }
        - { name: admin, mountPath: /etc/dunlin-admin, readOnly: true }
        {{- if .root.Values.tls.existingSecret }}
        - { name: node, mountPath: /etc/dunlin-node, readOnly: true }
        {{- end }}
        {{- if eq .role "voter" }}
        - { name: data, mountPath: /var/lib/dunlin }
        {{- end }}
  volumes:
    - name: config
      configMap: { name: {{ .root.Release.Name }}-{{ .role }} }
    - name: admin
      secret: { secretName: {{ include "dunlin.adminSecret" . }}, defaultMode: 0440 }
    {{- if .root.Values.tls.existingSecret }}
    - name: node
      secret: { secretName: {{ .root.Values.tls.existingSecret }}, defaultMode: 0440 }
    {{- end }}
{{- end }}

{{/* The ConfigMap and the disruption budget of a role. */}}
{{- define "dunlin.common" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .root.Release.Name }}-{{ .role }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
data:
  dunlin.toml: |
    {{- include "dunlin.config" . | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .root.Release.Name }}-{{ .role }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "dunlin.labels" . | nindent 6 }}
{{- end }}

{{/* The Deployment of gates or backends. */}}
{{- define "dunlin.deployment" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .root.Release.Name }}-{{ .role }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
spec:
  replicas: {{ .values.replicas }}
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "dunlin.labels" . | nindent 6 }}
  template:
    {{- include "dunlin.pod" . | nindent 4 }}
{{- end }}

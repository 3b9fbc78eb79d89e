{{/* Templates of a node. Their argument is a dictionary: `root`, the chart's scope; `role`: voter, gate or backend; `values` of the role. */}}

{{/* The prefix of all object names. The argument is the chart's scope. */}}
{{- define "dunlin.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{/* The image of gates and voters. The argument is the chart's scope. */}}
{{- define "dunlin.image" -}}
{{- $repository := required "image.repository is required: build packaging/Dockerfile, and push the image to your registry" .Values.image.repository }}
{{- splitList "@" $repository | first }}{{ include "dunlin.imageSuffix" . }}
{{- end }}

{{/* What follows the repository: `:TAG`, `@DIGEST` or both. The argument is the chart's scope. */}}
{{- define "dunlin.imageSuffix" -}}
{{- $image := .Values.image }}
{{- $digest := $image.digest | default (regexFind "@.*" ($image.repository | default "") | trimPrefix "@") }}
{{- /* Helm reads a tag of digits as a float, which would print as 1.234567e+06. */}}
{{- $tag := ternary (toString (int64 $image.tag)) $image.tag (has (kindOf $image.tag) (list "float64" "int64")) }}
{{- with $tag | default (ternary .Chart.AppVersion "" (empty $digest)) }}:{{ . }}{{ end }}
{{- with $digest }}@{{ . }}{{ end }}
{{- end }}

{{/* The label `version`. Backends with the gates' tag get the same one, so load evens out between the roles. */}}
{{- define "dunlin.version" -}}
{{- $suffix := include "dunlin.imageSuffix" .root }}
{{- if and (eq .role "backend") (not (hasSuffix $suffix .values.image)) }}{{ .values.image }}
{{- else }}{{ substr 1 -1 $suffix }}
{{- end }}
{{- end }}

{{- define "dunlin.labels" -}}
app.kubernetes.io/name: dunlin
app.kubernetes.io/instance: {{ include "dunlin.name" .root }}
app.kubernetes.io/component: {{ .role }}
{{- end }}

{{/* The host of a voter, with its ID or the name of its pod: dictionary of `root` and `pod`. */}}
{{- define "dunlin.voterHost" -}}
{{ .pod }}.{{ include "dunlin.name" .root }}-voters.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{/* Not empty if `lookup` reaches a cluster, unlike with `helm template` and Argo CD. Helm lists Secrets for its releases, too. The argument is the chart's scope. */}}
{{- define "dunlin.hasLookup" -}}
{{ if lookup "v1" "Secret" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Not empty if the chart draws the admin token itself. The argument is the chart's scope. */}}
{{- define "dunlin.hasRandomToken" -}}
{{ if or .Values.admin.randomToken (include "dunlin.hasLookup" .) }}true{{ end }}
{{- end }}

{{/* The two Secrets of admin.yaml have different names, because the type of a Secret cannot change. */}}
{{- define "dunlin.adminSecret" -}}
{{- if .root.Values.admin.existingSecret }}{{ .root.Values.admin.existingSecret }}
{{- else }}{{ include "dunlin.name" .root }}-admin{{ if not (include "dunlin.hasRandomToken" .root) }}-token{{ end }}
{{- end }}
{{- end }}

{{/* The service account of the pods; empty for the default one. The argument is the chart's scope. */}}
{{- define "dunlin.account" -}}
{{- with .Values.serviceAccount }}{{ .name | default (ternary (include "dunlin.name" $) "" (eq .create true)) }}{{ end }}
{{- end }}

{{/* The affinity of the values as JSON, with the rule that separates voters. */}}
{{- define "dunlin.affinity" -}}
{{- $affinity := deepCopy (.values.affinity | default dict) }}
{{- if .values.separateMachines }}
{{- $key := "requiredDuringSchedulingIgnoredDuringExecution" }}
{{- $rule := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "dunlin.labels" . | fromYaml)) }}
{{- $affinity = mergeOverwrite $affinity (dict "podAntiAffinity" (dict $key (append (dig "podAntiAffinity" $key list $affinity) $rule))) }}
{{- end }}
{{- toJson $affinity }}
{{- end }}

{{/* The Secrets of the pods as JSON, each with the name of its volume and its folder. */}}
{{- define "dunlin.secrets" -}}
{{- $secrets := list (dict "volume" "admin" "name" (include "dunlin.adminSecret" .) "folder" "/etc/dunlin-admin") }}
{{- with .root.Values.tls.existingSecret }}
{{- $secrets = append $secrets (dict "volume" "node" "name" . "folder" "/etc/dunlin-node") }}
{{- end }}
{{- if and (eq .role "gate") (.root.Values.api).existingSecret }}
{{- $secrets = append $secrets (dict "volume" "api" "name" .root.Values.api.existingSecret "folder" "/etc/dunlin-api") }}
{{- end }}
{{- if and (ne .role "voter") (.root.Values.postgres).existingSecret }}
{{- $secrets = append $secrets (dict "volume" "postgres" "name" .root.Values.postgres.existingSecret "folder" "/etc/dunlin-postgres") }}
{{- end }}
{{- range $index, $name := .values.secrets }}
{{- $secrets = append $secrets (dict "volume" (printf "secret-%d" $index) "name" $name "folder" (printf "/etc/dunlin-secrets/%s" $name)) }}
{{- end }}
{{- toJson $secrets }}
{{- end }}

{{/* The variables that tell a node its limits. Without a CPU limit, it can count only on its request. */}}
{{- define "dunlin.limits" -}}
{{- $node := (include "dunlin.settings" . | fromJson).node }}
{{- $variables := dict }}
{{- range .values.env }}{{ $_ := set $variables .name (.value | default "") }}{{ end }}
{{- if ne .role "voter" }}
{{- $resources := .values.resources | default dict }}
{{- $limits := $resources.limits | default dict }}
{{- if and (or $limits.cpu ($resources.requests).cpu) (not $node.cores) (not (hasKey $variables "DUNLIN_NODE__CORES")) }}
- name: MILLICORES
  valueFrom: { resourceFieldRef: { resource: {{ ternary "requests" "limits" (empty $limits.cpu) }}.cpu, divisor: 1m } }
- name: DUNLIN_NODE__CORES
  value: $(MILLICORES)m
{{- end }}
{{- if and $limits.memory (not $node.memory) (not (hasKey $variables "DUNLIN_NODE__MEMORY")) }}
- name: DUNLIN_NODE__MEMORY
  valueFrom: { resourceFieldRef: { resource: limits.memory } }
{{- end }}
{{- end }}
{{- end }}

{{/* Metadata and spec of the pods. */}}
{{- define "dunlin.pod" -}}
{{- $image := include "dunlin.image" .root }}
{{- $host := ternary (include "dunlin.voterHost" (dict "root" .root "pod" "$(POD)")) "$(POD_IP)" (eq .role "voter") }}
{{- $secrets := include "dunlin.secrets" . | fromJsonArray }}
{{- $preStop := dig "preStopSeconds" (ternary 10 0 (eq .role "gate")) .values | int }}
{{- $grace := .values.terminationGracePeriodSeconds | default 45 | int }}
{{- $stopTimeout := (include "dunlin.settings" . | fromJson).node.stop_timeout | toString }}
{{- /* The seconds of a time are its distance from the epoch. A unit that Go does not know gives 0. */}}
{{- $stop := toDate "2006-01-02Z07" "1970-01-01Z" | dateModify (nospace $stopTimeout) | unixEpoch | int }}
{{- if le $grace (add $preStop $stop) }}
{{- fail (printf "%ss.terminationGracePeriodSeconds is %d, and must be longer than preStopSeconds (%d) and node.stop_timeout (%s) together" .role $grace $preStop $stopTimeout) }}
{{- end -}}
metadata:
  labels:
    {{- /* Prometheus finds pods by `part-of`. Selectors do not have it, because they cannot change in an installed release. */}}
    {{- merge (include "dunlin.labels" . | fromYaml) (dict "app.kubernetes.io/part-of" "dunlin") (.values.podLabels | default dict) | toYaml | nindent 4 }}
  annotations:
    # A changed configuration restarts the pods, one after another.
    {{- merge (dict "checksum/config" (include "dunlin.config" . | sha256sum)) (.values.podAnnotations | default dict) | toYaml | nindent 4 }}
spec:
  {{- $optional := pick .values "nodeSelector" "tolerations" "priorityClassName" }}
  {{- $_ := set $optional "affinity" (include "dunlin.affinity" . | fromJson) }}
  {{- $_ := set $optional "imagePullSecrets" .root.Values.imagePullSecrets }}
  {{- $_ := set $optional "serviceAccountName" (include "dunlin.account" .root) }}
  {{- range $key, $value := $optional }}
  {{- if $value }}{{ dict $key $value | toYaml | nindent 2 }}{{ end }}
  {{- end }}
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: {{ $grace }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    seccompProfile: { type: RuntimeDefault }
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
      {{- with .root.Values.image.pullPolicy }}
      imagePullPolicy: {{ . }}
      {{- end }}
      args: [serve, --config, /etc/dunlin/dunlin.toml]
      env:
        - name: POD
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - name: POD_IP
          valueFrom: { fieldRef: { fieldPath: status.podIP } }
        # The container does not start with another number of voters than that of the installation.
        - name: HAS_VOTER_COUNT
          valueFrom: { configMapKeyRef: { name: {{ include "dunlin.name" .root }}-voter-count, key: installed-with-{{ .root.Values.voters.replicas }}-voters } }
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
        {{- with include "dunlin.limits" . | trim }}
        {{- . | nindent 8 }}
        {{- end }}
        {{- with .values.env }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        {{- if eq .role "gate" }}
        - { name: clients, containerPort: 3250 }
        {{- if (.root.Values.api).existingSecret }}
        - { name: api, containerPort: 7080 }
        {{- end }}
        {{- end }}
        - { name: cluster, containerPort: 7001 }
        - { name: admin, containerPort: 7070 }
      # The node may wait long for its registry, which is no reason to restart it.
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
      {{- if $preStop }}
      lifecycle:
        # New connections arrive for a moment after the pod was told to stop.
        preStop: { sleep: { seconds: {{ $preStop }} } }
      {{- end }}
      resources:
        {{- toYaml .values.resources | nindent 8 }}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: config, mountPath: /etc/dunlin, readOnly: true }
        {{- range $secrets }}
        - { name: {{ .volume }}, mountPath: {{ .folder | quote }}, readOnly: true }
        {{- end }}
        {{- if eq .role "voter" }}
        - { name: data, mountPath: /var/lib/dunlin }
        {{- end }}
        {{- with .values.volumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap: { name: {{ include "dunlin.name" .root }}-{{ .role }} }
    {{- range $secrets }}
    - name: {{ .volume }}
      secret: { secretName: {{ .name | quote }}, defaultMode: 0440 }
    {{- end }}
    {{- with .values.volumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}

{{/* The ConfigMap and the disruption budget of a role. */}}
{{- define "dunlin.common" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "dunlin.name" .root }}-{{ .role }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
data:
  dunlin.toml: |
    {{- include "dunlin.config" . | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "dunlin.name" .root }}-{{ .role }}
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
  name: {{ include "dunlin.name" .root }}-{{ .role }}
  labels:
    {{- include "dunlin.labels" . | nindent 4 }}
spec:
  {{- if not (or .values.autoscaled (kindIs "invalid" .values.replicas)) }}
  replicas: {{ .values.replicas }}
  {{- end }}
  minReadySeconds: {{ .values.minReadySeconds | default 0 }}
  strategy:
    rollingUpdate: { maxSurge: 1, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "dunlin.labels" . | nindent 6 }}
  template:
    {{- include "dunlin.pod" . | nindent 4 }}
{{- end }}

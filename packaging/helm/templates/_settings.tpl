{{/* The configuration file of a node. The argument is that of the templates in _node.tpl. */}}

{{/* The settings as JSON: those of the chart, then the values of all nodes, then those of the role. */}}
{{- define "dunlin.settings" -}}
{{- $own := mergeOverwrite (deepCopy (.root.Values.settings | default dict)) (deepCopy (.values.settings | default dict)) }}
{{- if dig "cluster" "voters" nil $own }}{{ fail "the chart sets cluster.voters from voters.replicas; remove it from `settings`" }}{{ end }}
{{- mergeOverwrite (include "dunlin.chartSettings" . | fromYaml) $own | toJson }}
{{- end }}

{{- define "dunlin.chartSettings" -}}
{{- $scheme := ternary "https" "http" (ne .root.Values.tls.existingSecret "") }}
{{- $root := .root }}
{{- $host := ternary "[::]" "0.0.0.0" (eq (toString .root.Values.ipv6) "true") }}
{{- $hasVoters := .root.Values.voters.replicas }}
{{- $postgres := .root.Values.postgres | default dict }}
{{- if not (or $hasVoters $postgres.existingSecret) }}{{ fail "voters.replicas is 0, so the registry needs postgres.existingSecret" }}{{ end }}
node:
  {{- if and (ne .role "backend") (or $hasVoters .root.Values.backends.replicas) }}
  services: []
  {{- end }}
  stop_timeout: 20s
{{- if eq .role "gate" }}
clients:
  listen: ["{{ $host }}:3250"]
{{- if (.root.Values.api).existingSecret }}
api:
  listen: "{{ $host }}:7080"
  keys_file: /etc/dunlin-api/api-keys.toml
{{- end }}
{{- end }}
{{- if and $postgres.existingSecret (ne .role "voter") }}
store:
  postgres_url_file: /etc/dunlin-postgres/{{ $postgres.key | default "url" }}
{{- end }}
cluster:
  listen: "{{ $host }}:7001"
  {{- if .root.Values.networkPolicy.enabled }}
  # The policy admits only nodes to this port, so pods may have public addresses.
  allow_plain_text: true
  {{- end }}
  balance: {{ .root.Values.balance }}
  {{- if .root.Values.balance }}
  labels:
    # Load does not move between versions while a rollout is paused.
    version: {{ include "dunlin.version" . | quote }}
  {{- end }}
  {{- if $hasVoters }}
  voters:
    {{- range $id := untilStep 1 (int (add1 .root.Values.voters.replicas)) 1 }}
    "{{ $id }}": {{ $scheme }}://{{ include "dunlin.voterHost" (dict "root" $root "pod" (printf "%s-voter-%d" (include "dunlin.name" $root) $id)) }}:7001
    {{- end }}
  {{- else }}
  registry: postgres
  {{- end }}
  timing:
    # Kubernetes waits up to 5 minutes between restarts, so a node waits for its registry instead of ending.
    join_timeout: 24h
  {{- if .root.Values.tls.existingSecret }}
  tls:
    authority: /etc/dunlin-node/ca.pem
    certificate: /etc/dunlin-node/node.pem
    key: /etc/dunlin-node/node.key
  {{- end }}
admin:
  listen: "{{ $host }}:7070"
  token_file: /etc/dunlin-admin/token
log:
  format: json
{{- end }}

{{- define "dunlin.config" -}}
{{- include "dunlin.toml" (dict "path" list "table" (include "dunlin.settings" . | fromJson)) | trim }}
{{- end }}

{{/* A `table` at its `path`, and the tables in it. `toToml` would write each number with a fraction, such as 64.0. */}}
{{- define "dunlin.toml" -}}
{{- $tables := list }}
{{- with .path }}
[{{ join "." . }}]
{{- end }}
{{- range $name, $value := .table }}
{{- $key := ternary $name (toJson $name) (regexMatch "^[A-Za-z0-9_-]+$" $name) }}
{{- if kindIs "map" $value }}
{{- $tables = append $tables (dict "path" (append $.path $key) "table" $value) }}
{{- else if not (kindIs "invalid" $value) }}
{{ $key }} = {{ toRawJson $value }}
{{- end }}
{{- end }}
{{- range $tables }}{{ include "dunlin.toml" . }}{{ end }}
{{- end }}

{{- if .Values.networkPolicy.enabled -}}
# The cluster port is only for nodes, because any program that reaches it in plain text can send calls for any session.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dunlin.name" . }}-nodes
spec:
  podSelector:
    matchLabels: &nodes
      app.kubernetes.io/name: dunlin
      app.kubernetes.io/instance: {{ include "dunlin.name" . }}
  {{- if (.Values.networkPolicy.egress).enabled }}
  policyTypes: [Ingress, Egress]
  egress:
    - to:
        - podSelector: { matchLabels: *nodes }
      ports:
        - { port: 7001 }
        - { port: 7070 }
    # The place of the name server differs between clusters.
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
    {{- with .Values.networkPolicy.egress.rules }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  {{- else }}
  policyTypes: [Ingress]
  {{- end }}
  ingress:
    - from:
        - podSelector: { matchLabels: *nodes }
      ports:
        - { port: 7001 }
        - { port: 7070 }
    - from:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ .Values.networkPolicy.monitoringNamespace }} } }
      ports:
        - { port: 7070 }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "dunlin.name" . }}-clients
spec:
  podSelector:
    matchLabels:
      {{- include "dunlin.labels" (dict "root" . "role" "gate") | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - { port: 3250 }
    {{- if (.Values.api).existingSecret }}
    - from:
        {{- .Values.networkPolicy.apiFrom | default (list (dict "podSelector" dict)) | toYaml | nindent 8 }}
      ports:
        - { port: 7080 }
    {{- end }}
{{- end }}

{{- $gate := dict "root" . "role" "gate" "values" .Values.gates -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dunlin.name" . }}-gate
  labels:
    {{- include "dunlin.labels" $gate | nindent 4 }}
  {{- with .Values.gates.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.gates.service.type }}
  {{- with .Values.gates.service.loadBalancerClass }}
  loadBalancerClass: {{ quote . }}
  {{- end }}
  {{- with .Values.gates.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  {{- if ne .Values.gates.service.type "ClusterIP" }}
  # Gates see the addresses of clients, which some limits need.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "dunlin.labels" $gate | nindent 4 }}
  ports:
    - { name: clients, port: {{ .Values.gates.service.port }}, targetPort: clients }
---
{{ include "dunlin.deployment" $gate }}
---
{{ include "dunlin.common" $gate }}

{{- if .Values.voters.replicas -}}
{{- $voter := dict "root" . "role" "voter" "values" .Values.voters -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dunlin.name" . }}-voters
  labels:
    {{- include "dunlin.labels" $voter | nindent 4 }}
spec:
  clusterIP: None
  # Voters have to find each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "dunlin.labels" $voter | nindent 4 }}
  ports:
    - { name: cluster, port: 7001 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "dunlin.name" . }}-voter
  labels:
    {{- include "dunlin.labels" $voter | nindent 4 }}
spec:
  serviceName: {{ include "dunlin.name" . }}-voters
  replicas: {{ .Values.voters.replicas }}
  minReadySeconds: {{ .Values.voters.minReadySeconds | default 0 }}
  # The IDs of voters start at 1.
  ordinals: { start: 1 }
  # The first voter is ready when there is a quorum, so it must not wait for the others.
  podManagementPolicy: Parallel
  updateStrategy: { type: RollingUpdate }
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels:
      {{- include "dunlin.labels" $voter | nindent 6 }}
  template:
    {{- include "dunlin.pod" $voter | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: { name: data }
      spec:
        accessModes: [{{ .Values.voters.storage.accessMode }}]
        {{- with .Values.voters.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.voters.storage.size }} } }
---
{{ include "dunlin.common" $voter }}
{{- end }}

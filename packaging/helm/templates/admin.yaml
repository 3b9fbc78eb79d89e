{{- if not .Values.admin.existingSecret -}}
{{- $name := include "dunlin.adminSecret" (dict "root" .) -}}
{{- if include "dunlin.hasRandomToken" . -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
data:
  # An upgrade keeps the token.
  token: {{ dig "data" "token" (randAlphaNum 32 | b64enc) (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- else -}}
# Without `lookup` a random token would change with each rendering. Kubernetes creates one instead, once, for an account without any role.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
automountServiceAccountToken: false
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  annotations:
    kubernetes.io/service-account.name: {{ $name }}
type: kubernetes.io/service-account-token
{{- end }}
{{- end }}

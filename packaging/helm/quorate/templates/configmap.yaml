apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  broker.toml: |
    {{- include "quorate.settings" . | trim | nindent 4 }}
  client.properties: |
    {{- include "quorate.clientProperties" . | nindent 4 }}

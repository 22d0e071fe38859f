{{- if (.Values.metrics.dashboards).enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "quorate.name" . }}-dashboards
  namespace: {{ .Values.metrics.dashboards.namespace | default .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
    {{- with .Values.metrics.dashboards.labels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  {{- range $path, $_ := .Files.Glob "files/*.json" }}
  quorate-{{ base $path }}: {{ $.Files.Get $path | quote }}
  {{- end }}
{{- end }}

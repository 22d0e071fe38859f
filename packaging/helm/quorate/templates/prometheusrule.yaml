{{- with .Values.metrics.rules }}
{{- if .enabled }}
{{- if not (or .job $.Values.metrics.podMonitor.enabled) }}
{{- fail "metrics.rules needs metrics.podMonitor.enabled, or metrics.rules.job" }}
{{- end }}
{{- $job := .job | default (printf "%s/%s" $.Release.Namespace (include "quorate.name" $)) }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "quorate.name" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $.Files.Get "files/rules.yaml" | replace "@JOB@" $job | replace "@RUNBOOK@" (.runbookUrl | default "docs/operate/troubleshooting.md") | nindent 2 }}
{{- end }}
{{- end }}

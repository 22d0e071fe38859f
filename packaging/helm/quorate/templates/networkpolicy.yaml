{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "quorate.selector" . | nindent 14 }}
    - ports: [{port: 9092}]
      {{- with .Values.networkPolicy.clientsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if .Values.registry.enabled }}
    - ports: [{port: 9092}]
      from:
        - podSelector:
            matchLabels: {{- include "quorate.registrySelector" . | nindent 14 }}
    {{- end }}
    {{- if (.Values.console).enabled }}
    - ports: [{port: 9092}, {port: 9644}]
      from:
        - podSelector:
            matchLabels: {{- include "quorate.consoleSelector" . | nindent 14 }}
    {{- end }}
    - ports: [{port: 9644}]
      {{- with .Values.networkPolicy.metricsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if .Values.external.enabled }}
    - ports: [{port: 9094}]
    {{- end }}
{{- end }}

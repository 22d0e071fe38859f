{{- if and .Values.tls.enabled .Values.tls.issuerRef (not .Values.tls.existingSecret) }}
{{- $name := include "quorate.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  secretName: {{ include "quorate.tlsSecret" . }}
  issuerRef: {{- toYaml .Values.tls.issuerRef | nindent 4 }}
  commonName: {{ $name }}
  usages: [digital signature, key encipherment, server auth, client auth]
  additionalOutputFormats: [{type: CombinedPEM}]
  dnsNames:
    - "*.{{ include "quorate.domain" . }}"
    - {{ include "quorate.bootstrap" . }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}
    {{- if .Values.registry.enabled }}
    - {{ $name }}-registry.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
    - {{ $name }}-registry.{{ .Release.Namespace }}.svc
    - {{ $name }}-registry.{{ .Release.Namespace }}
    - {{ $name }}-registry
    {{- end }}
    {{- if .Values.external.enabled }}
    - "*.{{ .Values.external.domain }}"
    {{- end }}
  uris:
    {{- range until (int (max 1 .Values.replicas)) }}
    - quorate:node:{{ . }}
    {{- end }}
{{- end }}

{{- if and (.Values.rack).enabled (not .Values.serviceAccountName) }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "quorate.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
automountServiceAccountToken: false
{{- end }}
{{- if and (.Values.rack).enabled (ne (toString (.Values.rack).createRole) "false") }}
{{- $role := printf "quorate:%s:%s" .Release.Namespace (include "quorate.name" .) }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role | quote }}}
subjects:
  - kind: ServiceAccount
    name: {{ .Values.serviceAccountName | default (include "quorate.name" .) | quote }}
    namespace: {{ .Release.Namespace | quote }}
{{- end }}

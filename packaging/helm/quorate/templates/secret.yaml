{{- if not .Values.existingSecret }}
{{- $name := include "quorate.name" . }}
{{- $former := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $secret := get $former "peer-secret" | b64dec | default (randAlphaNum 40) }}
{{- $password := get $former "admin-password" | b64dec | default (randAlphaNum 24) }}
{{- $token := get $former "admin-token" | b64dec | default (randAlphaNum 40) }}
{{- $login := printf "sasl.mechanism=SCRAM-SHA-512\nsasl.username=%s\nsasl.password=%s" .Values.logins.admin $password }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
  annotations:
    # The volumes outlast the release too, and the admin's password is in them.
    helm.sh/resource-policy: keep
type: Opaque
data:
  peer-secret: {{ $secret | b64enc | quote }}
  admin-password: {{ $password | b64enc | quote }}
  admin-token: {{ $token | b64enc | quote }}
  client.properties: {{ printf "%s\n%s\n" (include "quorate.clientProperties" .) $login | b64enc | quote }}
{{- end }}

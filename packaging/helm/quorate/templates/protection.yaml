{{- /* Makes no object. It refuses values that would open the cluster by omission. */ -}}
{{- $name := include "quorate.name" . }}
{{- $settings := include "quorate.settings" . }}
{{- $former := (lookup "v1" "ConfigMap" .Release.Namespace $name).data | default dict }}
{{- /* After `helm uninstall`, only the Secret tells how the volumes were protected. */}}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace (include "quorate.secret" .)).data | default dict }}
{{- $client := get $former "client.properties" | default (get $kept "client.properties" | b64dec) }}
{{- $protocol := regexFind "(?m)^security.protocol=\\w+" $client | upper }}
{{- $cure := "Give all your values, with -f or --reuse-values" }}
{{- if and (contains "SASL_" $protocol) (not (kindIs "bool" .Values.logins.enabled)) }}
{{- fail (printf "this cluster has logins, and logins.enabled is not set. %s, or set logins.enabled=false to turn logins off" $cure) }}
{{- end }}
{{- if and (hasSuffix "SSL" $protocol) (not (kindIs "bool" .Values.tls.enabled)) }}
{{- fail (printf "this cluster has TLS, and tls.enabled is not set. %s, or set tls.enabled=false to turn TLS off" $cure) }}
{{- end }}
{{- range regexFindAll "\"[\\w.]*ssl.client.auth\" = \"required\"" (get $former "broker.toml") -1 }}
{{- $key := trimSuffix " = \"required\"" . }}
{{- if and $.Values.tls.enabled (not (contains $key $settings)) }}
{{- fail (printf "this cluster requires client certificates, and settings lacks %s. %s, or set it to none" $key $cure) }}
{{- end }}
{{- end }}

{{- if and .Values.external.enabled (not .Values.logins.enabled) (not .Values.external.unsafeNoLogins) }}
{{- $own := regexFind "\"listener.name.external.ssl.client.auth\" = .*" $settings }}
{{- $clientAuth := $own | default (regexFind "\"ssl.client.auth\" = .*" $settings) }}
{{- if not (and .Values.tls.enabled (contains "required" $clientAuth)) }}
{{- fail "external.enabled needs logins.enabled, or whoever reaches a load balancer could read and delete everything. external.unsafeNoLogins=true allows that" }}
{{- end }}
{{- end }}

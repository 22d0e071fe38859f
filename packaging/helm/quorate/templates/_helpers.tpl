{{/* At most 52 characters, or the StatefulSet cannot label its pods. */}}
{{- define "quorate.name" -}}
{{- $joined := ternary .Release.Name (printf "%s-quorate" .Release.Name) (contains "quorate" .Release.Name) -}}
{{- .Values.fullnameOverride | default $joined | trunc 48 | trimSuffix "-" -}}
{{- end -}}

{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Another name, so that the brokers' services and budget do not select these pods. */}}
{{- define "quorate.registrySelector" -}}
app.kubernetes.io/name: quorate-registry
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "quorate.consoleSelector" -}}
app.kubernetes.io/name: quorate-console
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The fields that the pods of the registry and the console have in common. */}}
{{- define "quorate.companionPod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - {{ ternary (dict "name" .) . (kindIs "string" .) | toJson }}
  {{- end }}
{{- end }}
{{- with .Values.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "quorate.labels" -}}
{{ include "quorate.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end -}}

{{/* A broker is POD.DOMAIN. */}}
{{- define "quorate.domain" -}}
{{ include "quorate.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "quorate.bootstrap" -}}
{{ include "quorate.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "quorate.voters" -}}
{{- $voters := list -}}
{{- range until (int (min .Values.voters .Values.replicas)) -}}
{{- $voters = append $voters (printf "%d@%s-%d.%s:9192" . (include "quorate.name" $) . (include "quorate.domain" $)) -}}
{{- end -}}
{{- join "," $voters -}}
{{- end -}}

{{- define "quorate.protocol" -}}
{{- if .Values.logins.enabled }}SASL_{{ end }}{{ ternary "SSL" "PLAINTEXT" (default false .Values.tls.enabled) -}}
{{- end -}}

{{- define "quorate.secret" -}}
{{ .Values.existingSecret | default (include "quorate.name" .) }}
{{- end -}}

{{/* The Secret with the key admin-token. Empty if the brokers have no admin.token. */}}
{{- define "quorate.tokenSecret" -}}
{{- if contains "\"authorizer.class.name\" =" (include "quorate.settings" .) -}}
{{- .Values.metrics.tokenSecret | default (ternary (include "quorate.name" .) "" (empty .Values.existingSecret)) -}}
{{- end -}}
{{- end -}}

{{- define "quorate.tlsSecret" -}}
{{- if not (or .Values.tls.existingSecret .Values.tls.issuerRef) -}}
{{- fail "tls.enabled needs tls.existingSecret or tls.issuerRef" -}}
{{- end -}}
{{ .Values.tls.existingSecret | default (printf "%s-tls" (include "quorate.name" .)) }}
{{- end -}}

{{/* For commands in the pods. */}}
{{- define "quorate.clientProperties" -}}
security.protocol={{ include "quorate.protocol" . }}
{{- if .Values.tls.enabled }}
ssl.ca.location=/etc/quorate/tls/{{ .Values.tls.ca }}
{{- end }}
{{- end -}}

{{/* (list RESULT PREFIX SETTINGS). `--set settings.num.partitions=3` makes nested maps. */}}
{{- define "quorate.flatten" -}}
{{- range $part, $value := index . 2 -}}
{{- $name := print (index $ 1) $part -}}
{{- if kindIs "map" $value -}}
{{- include "quorate.flatten" (list (first $) (print $name ".") $value) -}}
{{- else -}}
{{- $_ := set (first $) $name $value -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The settings that all brokers share, as TOML. */}}
{{- define "quorate.settings" -}}
{{- $own := list "node.id" "broker.id" "log.dirs" "log.dir" "listeners" "advertised.listeners" "peer.listener" "peer.advertised.listener" "admin.listener" "controller.quorum.voters" "peer.secret" -}}
{{- if (.Values.rack).enabled }}{{ $own = append $own "broker.rack" }}{{ end -}}
{{- $protocol := include "quorate.protocol" . -}}
{{- $all := dict "listener.security.protocol.map" (printf "CLIENTS:%s,EXTERNAL:%s" $protocol $protocol) -}}
{{- range list "default" "offsets.topic" "transaction.state.log" "share.coordinator.state.topic" -}}
{{- $_ := set $all (print . ".replication.factor") (max 1 (min 3 $.Values.replicas)) -}}
{{- end -}}
{{- /* A new installation balances itself. An upgrade keeps what the installation has had. */ -}}
{{- $former := (lookup "v1" "ConfigMap" .Release.Namespace (include "quorate.name" .)).data | default dict -}}
{{- if or .Release.IsInstall (contains "\"auto.replica.rebalance.enable\" = true" (get $former "broker.toml")) -}}
{{- $_ := set $all "auto.replica.rebalance.enable" true -}}
{{- end -}}
{{- if .Values.tls.enabled -}}
{{- $_ := set $all "ssl.keystore.location" (printf "/etc/quorate/tls/%s" .Values.tls.keyAndChain) -}}
{{- $_ := set $all "ssl.truststore.location" (printf "/etc/quorate/tls/%s" .Values.tls.ca) -}}
{{- $_ := set $all "security.inter.broker.protocol" (ternary "SSL" "PLAINTEXT" .Values.tls.betweenBrokers) -}}
{{- end -}}
{{- $hasAcls := and .Values.logins.enabled .Values.logins.accessRules -}}
{{- if $hasAcls -}}
{{- $_ := set $all "authorizer.class.name" "org.apache.kafka.metadata.authorizer.StandardAuthorizer" -}}
{{- else if not .Values.logins.accessRules -}}
{{- $_ := set $all "authorizer.class.name" "" -}}
{{- end -}}
{{- $given := dict -}}
{{- include "quorate.flatten" (list $given "" .Values.settings) -}}
{{- range $name, $value := $given -}}
{{- if has $name $own -}}
{{- fail (printf "settings: %s is set by the chart" $name) -}}
{{- end -}}
{{- if and (kindIs "float64" $value) (gt (float64 $value) 9007199254740992.0) -}}
{{- fail (printf "settings: Helm rounds a number as large as that of %s: put it in quotes" $name) -}}
{{- end -}}
{{- $_ := set $all $name $value -}}
{{- end -}}
{{- if .Values.logins.enabled -}}
{{- $further := get $all "super.users" -}}
{{- $further = ternary $further (list $further) (kindIs "slice" $further) -}}
{{- $_ := set $all "super.users" (prepend $further (printf "User:%s" .Values.logins.admin) | compact | join ";") -}}
{{- end -}}
{{- range $name, $value := $all -}}
{{ toJson $name }} = {{ toJson $value }}
{{ end -}}
{{- end -}}

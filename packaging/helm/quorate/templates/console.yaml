{{- if (.Values.console).enabled }}
{{- $console := .Values.console }}
{{- $oidc := $console.oidc | default dict }}
{{- if not .Values.logins.enabled }}
{{- fail "console.enabled needs logins.enabled, or whoever reaches the console could change everything" }}
{{- end }}
{{- if not (or $console.tlsSecret $console.unsafeNoTls) }}
{{- fail "console.enabled needs console.tlsSecret, or else console.unsafeNoTls" }}
{{- end }}
{{- if and (or $oidc.issuer $oidc.clientId $oidc.existingSecret) (not (and $oidc.issuer $oidc.clientId)) }}
{{- fail "single sign-on needs both console.oidc.issuer and console.oidc.clientId" }}
{{- end }}
{{- $url := required "console.enabled needs console.url" $console.url | trimSuffix "/" }}
{{- $parts := urlParse $url }}
{{- $name := printf "%s-console" (include "quorate.name" .) }}
{{- $host := regexReplaceAll "^([0-9a-fA-F]*:.*)$" .Values.listenHost "[${1}]" }}
{{- $selector := include "quorate.consoleSelector" . | fromYaml }}
{{- $labels := merge (dict) $selector (include "quorate.labels" . | fromYaml) }}
{{- $scheme := ternary "http" "https" (empty $console.tlsSecret) }}
{{- $probe := dict "path" "/healthz" "port" "http" "scheme" (upper $scheme) }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  selector: {{- toYaml $selector | nindent 4 }}
  ports:
    - {name: {{ $scheme }}, port: 8080}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  # Sessions are in the memory of one process, so a second pod would not know them.
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $selector (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "quorate.companionPod" . | nindent 6 }}
      containers:
        - name: console
          image: {{ printf "%s:%s" .Values.image.repository (toJson .Values.image.tag | trimAll "\"") | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          resources: {{- toYaml $console.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          args:
            - console
            - "--listen={{ $host }}:8080"
            - --bootstrap={{ include "quorate.bootstrap" . }}:9092
            - --client-config=/etc/quorate/client/client.properties
            - --client-setting=sasl.mechanism={{ $console.mechanism | default "SCRAM-SHA-512" }}
            - {{ print "--allow-host=" $parts.hostname | quote }}
            - {{ print "--base-path=" $parts.path | quote }}
            - --output={{ ternary "json" "table" (eq .Values.logFormat "json") }}
            {{- if $console.readOnly }}
            - --read-only
            {{- end }}
            {{- if .Values.registry.enabled }}
            - --schema-registry={{ ternary "https" "http" (default false .Values.tls.enabled) }}://{{ include "quorate.name" . }}-registry.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:8081
            {{- if and $console.unsafeNoTls (not .Values.tls.enabled) }}
            # Without TLS, users' credentials are otherwise not sent to the registry.
            - --client-setting=basic.auth.credentials.source=SASL_INHERIT
            {{- end }}
            {{- end }}
            {{- if $console.tlsSecret }}
            - --tls-cert=/etc/quorate/https/tls.crt
            - --tls-key=/etc/quorate/https/tls.key
            {{- else }}
            - --unsafe-no-tls
            {{- end }}
            {{- if $oidc.issuer }}
            - {{ print "--oidc-issuer=" $oidc.issuer | quote }}
            - {{ print "--oidc-client-id=" $oidc.clientId | quote }}
            - {{ print "--oidc-redirect-url=" $url "/oidc/callback" | quote }}
            {{- range $oidc.scopes }}
            - {{ print "--oidc-scope=" . | quote }}
            {{- end }}
            {{- range $oidc.parameters }}
            - {{ print "--oidc-parameter=" . | quote }}
            {{- end }}
            {{- end }}
            {{- if $oidc.existingSecret }}
            - --oidc-client-secret-file=/etc/quorate/oidc/client-secret
            {{- end }}
          env:
            {{- with include "quorate.tokenSecret" . }}
            - name: QUORATE_ADMIN_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: admin-token}
            {{- end }}
            {{- with $console.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: http, containerPort: 8080}
          startupProbe:
            httpGet: {{ toJson $probe }}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 60
          livenessProbe:
            httpGet: {{ toJson $probe }}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            - {name: client, mountPath: /etc/quorate/client, readOnly: true}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/quorate/tls, readOnly: true}
            {{- end }}
            {{- if $console.tlsSecret }}
            - {name: https, mountPath: /etc/quorate/https, readOnly: true}
            {{- end }}
            {{- if $oidc.existingSecret }}
            - {name: oidc, mountPath: /etc/quorate/oidc, readOnly: true}
            {{- end }}
            {{- with $console.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 256Mi}
        # The console gets neither the admin's password nor the brokers' key.
        - name: client
          configMap:
            name: {{ include "quorate.name" . }}
            items:
              - {key: client.properties, path: client.properties}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ include "quorate.tlsSecret" . }}
            items:
              - {key: {{ quote .Values.tls.ca }}, path: {{ quote .Values.tls.ca }}}
        {{- end }}
        {{- with $console.tlsSecret }}
        - name: https
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- with $oidc.existingSecret }}
        - name: oidc
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
            items:
              - {key: client-secret, path: client-secret}
        {{- end }}
        {{- with $console.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 8080}]
      {{- with .Values.networkPolicy.consoleFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- end }}

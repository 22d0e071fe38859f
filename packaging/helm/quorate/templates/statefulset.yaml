{{- $name := include "quorate.name" . }}
{{- $domain := include "quorate.domain" . }}
{{- $host := regexReplaceAll "^([0-9a-fA-F]*:.*)$" .Values.listenHost "[${1}]" }}
{{- $repository := required "image.repository: build packaging/Containerfile, and push it to a registry of yours" .Values.image.repository }}
{{- $tag := required "image.tag is not set" .Values.image.tag | toJson | trimAll "\"" }}
{{- $image := printf "%s:%s" $repository $tag | quote }}
{{- /* After `helm upgrade --reuse-values`, values that an earlier chart lacked are missing. */}}
{{- $hasRack := (.Values.rack).enabled }}
{{- $canStop := ternary 0 (int .Values.canStopSeconds) .Values.maintenance }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-headless
  replicas: {{ .Values.replicas }}
  # No broker is ready before a majority runs. With this policy an update may delete a pod while another
  # is down, and it ignores the disruption budget. Only the hook keeps stops apart.
  podManagementPolicy: Parallel
  updateStrategy: {{- toYaml .Values.updateStrategy | nindent 4 }}
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels: {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $selector := include "quorate.selector" . | fromYaml }}
        {{- range $label, $_ := $selector }}
        {{- if hasKey ($.Values.podLabels | default dict) $label }}{{ fail (printf "podLabels: %s is set by the chart" $label) }}{{ end }}
        {{- end }}
        {{- merge $selector (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- $own := dict "checksum/settings" (include "quorate.settings" . | sha256sum) }}
        {{- if .Values.metrics.annotations }}
        {{- $own = merge $own (dict "prometheus.io/scrape" "true" "prometheus.io/port" "9644" "prometheus.io/path" "/metrics") }}
        {{- end }}
        {{- merge (dict) (.Values.podAnnotations | default dict) $own | toYaml | nindent 8 }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.terminationGracePeriodSeconds $canStop }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - {{ ternary (dict "name" .) . (kindIs "string" .) | toJson }}
        {{- end }}
      {{- end }}
      {{- with .Values.serviceAccountName | default (and $hasRack $name) }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if .Values.affinity }}
      affinity: {{- toYaml .Values.affinity | nindent 8 }}
      {{- else if eq .Values.antiAffinity "required" }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "quorate.selector" . | nindent 18 }}
      {{- else if eq .Values.antiAffinity "preferred" }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "quorate.selector" . | nindent 20 }}
      {{- end }}
      topologySpreadConstraints:
        {{- if .Values.topologySpreadConstraints }}
        {{- toYaml .Values.topologySpreadConstraints | nindent 8 }}
        {{- else }}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorate.selector" . | nindent 14 }}
        {{- end }}
      {{- if $hasRack }}
      initContainers:
        # Only this container has a token. It writes the settings again, with the rack.
        - name: rack
          image: {{ $image }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          command:
            - sh
            - -ec
            - |
              cat /etc/quorate/settings/broker.toml > /etc/quorate/pod/broker.toml
              quorate container rack "$NODE_NAME" --label "$NODE_LABEL" >> /etc/quorate/pod/broker.toml
          env:
            - name: NODE_NAME
              valueFrom:
                fieldRef: {fieldPath: spec.nodeName}
            - name: NODE_LABEL
              value: {{ .Values.rack.nodeLabel | default "topology.kubernetes.io/zone" | quote }}
          volumeMounts:
            - {name: settings, mountPath: /etc/quorate/settings, readOnly: true}
            - {name: pod-settings, mountPath: /etc/quorate/pod}
            - {name: account, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      {{- end }}
      containers:
        - name: broker
          image: {{ $image }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          terminationMessagePolicy: FallbackToLogsOnError
          ports:
            - {name: clients, containerPort: 9092}
            - {name: peers, containerPort: 9192}
            - {name: admin, containerPort: 9644}
            {{- if .Values.external.enabled }}
            - {name: external, containerPort: 9094}
            {{- end }}
          {{- if .Values.maintenance }}
          command: [tini, --, sleep, infinity]
          {{- else }}
          startupProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: {{ div .Values.startupSeconds 2 }}
          livenessProbe:
            httpGet: {path: /livez, port: admin}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: admin}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          {{- if $canStop }}
          lifecycle:
            preStop:
              exec:
                command: [quorate, container, can-stop, --wait, "{{ $canStop }}s"]
          {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: QUORATE_NODE_ID
              valueFrom:
                fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}
            - name: QUORATE_CONFIG
              value: /etc/quorate/{{ if $hasRack }}pod{{ else }}settings{{ end }}/broker.toml
            - name: QUORATE_LOG_FORMAT
              value: {{ .Values.logFormat }}
            - name: QUORATE_LOG_DIRS
              value: /var/lib/quorate
            - name: QUORATE_LISTENERS
              value: "CLIENTS://{{ $host }}:9092{{ if .Values.external.enabled }},EXTERNAL://{{ $host }}:9094{{ end }}"
            - name: QUORATE_ADVERTISED_LISTENERS
              value: "CLIENTS://$(POD_NAME).{{ $domain }}:9092{{ if .Values.external.enabled }},EXTERNAL://$(POD_NAME).{{ .Values.external.domain }}:9094{{ end }}"
            - name: QUORATE_PEER_LISTENER
              value: "{{ $host }}:9192"
            - name: QUORATE_PEER_ADVERTISED_LISTENER
              value: "$(POD_NAME).{{ $domain }}:9192"
            - name: QUORATE_ADMIN_LISTENER
              value: "{{ $host }}:9644"
            {{- with include "quorate.tokenSecret" . }}
            - name: QUORATE_ADMIN_TOKEN
              valueFrom:
                secretKeyRef: {name: {{ quote . }}, key: admin-token}
            {{- end }}
            - name: QUORATE_CONTROLLER_QUORUM_VOTERS
              value: {{ include "quorate.voters" . | quote }}
            - name: QUORATE_CLUSTER_HOSTS
              value: {{ $domain }}
            - name: QUORATE_PEER_SECRET
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.secret" . }}, key: peer-secret}
            - name: QUORATE_FIRST_USER
              value: {{ .Values.logins.admin | quote }}
            - name: QUORATE_FIRST_PASSWORD
              valueFrom:
                secretKeyRef: {name: {{ include "quorate.secret" . }}, key: admin-password}
            - name: QUORATE_BOOTSTRAP
              value: "$(POD_NAME).{{ $domain }}:9092"
            - name: QUORATE_CLIENT_CONFIG
              value: /etc/quorate/{{ ternary "login" "settings" (default false .Values.logins.enabled) }}/client.properties
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: tmp, mountPath: /tmp}
            - {name: settings, mountPath: /etc/quorate/settings, readOnly: true}
            {{- if $hasRack }}
            - {name: pod-settings, mountPath: /etc/quorate/pod, readOnly: true}
            {{- end }}
            {{- if .Values.logins.enabled }}
            - {name: login, mountPath: /etc/quorate/login, readOnly: true}
            {{- end }}
            {{- if .Values.tls.enabled }}
            - {name: tls, mountPath: /etc/quorate/tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
        - name: settings
          configMap: {name: {{ $name }}}
        {{- if $hasRack }}
        - name: pod-settings
          emptyDir: {sizeLimit: 10Mi}
        - name: account
          projected:
            sources:
              - serviceAccountToken: {path: token, expirationSeconds: 600}
              - configMap:
                  name: kube-root-ca.crt
                  items: [{key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- if .Values.logins.enabled }}
        - name: login
          secret:
            secretName: {{ include "quorate.secret" . }}
            defaultMode: 0440
            items:
              - {key: client.properties, path: client.properties}
        {{- end }}
        {{- if .Values.tls.enabled }}
        - name: tls
          secret:
            secretName: {{ include "quorate.tlsSecret" . }}
            defaultMode: 0440
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size | quote }}

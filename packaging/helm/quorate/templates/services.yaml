{{- $name := include "quorate.name" . }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Brokers have to find each other to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: tcp-clients, port: 9092}
    - {name: tcp-peers, port: 9192}
    - {name: http-admin, port: 9644}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  # Disks fill together. Then no pod is ready, and clients must still read, and delete topics.
  publishNotReadyAddresses: true
  selector: {{- include "quorate.selector" . | nindent 4 }}
  ports:
    - {name: tcp-clients, port: 9092}
{{- if .Values.external.enabled }}
{{- $domain := required "external.enabled needs external.domain" .Values.external.domain }}
{{- range $index := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-{{ $index }}-external
  namespace: {{ $.Release.Namespace | quote }}
  labels: {{- include "quorate.labels" $ | nindent 4 }}
  {{- $dns := dict "external-dns.alpha.kubernetes.io/hostname" (printf "%s-%d.%s" $name $index $domain) }}
  annotations: {{- merge (dict) $.Values.external.annotations $dns | toYaml | nindent 4 }}
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  # A broker that is drained or short of disk space still serves its partitions.
  publishNotReadyAddresses: true
  {{- with $.Values.external.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ $name }}-{{ $index }}
  ports:
    - {name: tcp-external, port: 9094}
{{- end }}
{{- end }}

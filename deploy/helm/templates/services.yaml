{{- $name := include "kelp.name" . -}}
# For applications: the nodes of shard 0 that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector: {{- include "kelp.nodeLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 4800 }
    - { name: redis, port: 6379 }
    {{- if .Values.shards }}
    - { name: redis-cluster, port: 7000 }
    {{- end }}
    {{- if (.Values.sentinel).enabled }}
    - { name: sentinel, port: 26379 }
    {{- end }}
{{- range include "kelp.shards" . | fromJsonArray }}{{ with (set (omit $ "shard") "shard" (int .)) }}
---
# A name for each node, which the others need before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "kelp.set" . }}-nodes
  # The same for all shards, for the ServiceMonitor.
  labels: {{- include "kelp.nodeLabels" $ | nindent 4 }}
spec:
  clusterIP: None
  {{- with .Values.service.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector: {{- include "kelp.nodeLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 4800 }
    - { name: peer, port: 4801 }
    - { name: https, port: 4802 }
    - { name: redis, port: 6379 }
    {{- if (.Values.sentinel).enabled }}
    - { name: sentinel, port: 26379 }
    {{- end }}
{{- end }}{{ end }}

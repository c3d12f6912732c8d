{{- $name := include "kelp.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- $labels := merge (include "kelp.labels" . | fromYaml) $monitoring.labels }}
{{- if $monitoring.serviceMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec:
  selector:
    matchLabels: {{- include "kelp.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: https
      scheme: https
      interval: 10s
      tlsConfig:
        serverName: {{ $name }}.{{ .Release.Namespace }}.svc
        ca:
          secret: { name: {{ include "kelp.caSecret" . | quote }}, key: ca.crt }
      basicAuth:
        username: { name: {{ $name }}-users, key: -prometheus-name }
        password: { name: {{ $name }}-users, key: prometheus }
      # The rules and dashboards take a job as a cluster, and expect its name to begin with "kelp".
      relabelings:
        - { targetLabel: job, replacement: kelp/{{ .Release.Namespace }}/{{ .Release.Name }} }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
{{- if $monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
spec: {{- .Files.Get "files/rules.yml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboards }}
{{- range $path, $_ := .Files.Glob "files/dashboards/*.json" }}
---
# One for each, because `kubectl apply` copies an object into an annotation of at most 256 KiB.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard-{{ base $path | trimPrefix "kelp-" | trimSuffix ".json" }}
  labels:
    {{- include "kelp.labels" $ | nindent 4 }}
    grafana_dashboard: "1"
data:
  {{ base $path }}: {{ $.Files.Get $path | fromJson | toJson | quote }}
{{- end }}
{{- end }}

{{- range $option := list "dir" "certs" "name" "join" "member" "client" "peer" "http" "health" "resp" "backup_to" "backup_every" "backup_keep" }}
{{- if hasKey $.Values.config $option }}{{ fail (printf "config.%s is set by the chart" $option) }}{{ end }}
{{- end }}
{{- if hasKey .Values.config "resp_sentinel" }}{{ fail "config.resp_sentinel is set by the chart: use sentinel.enabled=true" }}{{ end }}
{{- if and (or .Values.restore.until .Values.restore.shardUntil) (not .Values.restore.from) }}{{ fail "restore.until needs restore.from" }}{{ end }}
{{- if and .Values.restore.from (eq .Values.restore.from .Values.backups.to) }}
{{- fail "backups.to must differ from restore.from: the restored cluster is another one" }}
{{- end }}

{{- define "kelp.node" -}}
{{ include "kelp.container" . }}
envFrom:
  - configMapRef: { name: {{ include "kelp.set" . }}-nodes }
  {{- with .Values.backups.secretName }}
  - secretRef: { name: {{ . | quote }} }
  {{- end }}
env:
  - name: POD
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
  # The root of a volume may hold lost+found.
  - { name: KELP_DIR, value: /var/lib/kelp/data }
  - { name: KELP_CERTS, value: /etc/kelp/certs/$(POD) }
  {{- /* A pod's socket on [::] accepts IPv4 too. */}}
  {{- $any := ternary "0.0.0.0" "[::]" (eq (toString .Values.ipv6) "false") }}
  {{- range $option, $port := dict "HEALTH" 4799 "CLIENT" 4800 "PEER" 4801 "HTTP" 4802 "RESP" 6379 }}
  - { name: KELP_{{ $option }}, value: "{{ $any }}:{{ $port }}" }
  {{- end }}
  {{- $options := deepCopy .Values.config }}
  {{- if .Values.shards }}{{ $_ := set $options "resp_cluster" (print $any ":7000") }}{{ end }}
  {{- if (.Values.sentinel).enabled }}{{ $_ := set $options "resp_sentinel" (print $any ":26379") }}{{ end }}
  {{- with .Values.backups }}{{ if .to }}
  {{- $options = merge $options (dict "backup_to" .to "backup_every" .every "backup_keep" .keep) }}
  {{- end }}{{ end }}
  {{- range $option, $value := $options }}
  - { name: KELP_{{ upper $option }}, value: {{ include "kelp.text" $value }} }
  {{- end }}
  {{- /* The webhook of EKS sets the cluster's region unless `env` names one, and `env` wins over `envFrom`. */}}
  {{- $named := dict }}
  {{- range .Values.extraEnv }}{{ $_ := set $named .name true }}{{ end }}
  {{- with $secret := .Values.backups.secretName }}
  {{- range list "AWS_REGION" "AWS_DEFAULT_REGION" }}{{ if not (hasKey $named .) }}
  - name: {{ . }}
    valueFrom: { secretKeyRef: { name: {{ $secret | quote }}, key: {{ . }}, optional: true } }
  {{- end }}{{ end }}
  {{- end }}
  {{- range .Values.extraEnv }}
  - {{ toJson . }}
  {{- end }}
resources:
  requests: { cpu: {{ .Values.cpu | quote }}, memory: {{ .Values.memory }} }
  limits: { memory: {{ .Values.memory }} }
volumeMounts:
  - { name: data, mountPath: /var/lib/kelp }
  {{- include "kelp.certificatesMount" . | nindent 2 }}
  {{- range .Values.extraVolumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- range include "kelp.shards" . | fromJsonArray }}
---
{{ include "kelp.nodes" (set (omit $ "shard") "shard" (int .)) }}
{{- end }}

{{/* The objects of one shard. */}}
{{- define "kelp.nodes" -}}
{{- $name := include "kelp.set" . }}
{{- $storage := printf "%s %s" .Values.storage.size .Values.storage.className | trim }}
{{- if ne $storage (dig "metadata" "annotations" "kelp/storage" $storage (lookup "apps/v1" "StatefulSet" .Release.Namespace $name)) }}
{{- fail (printf "the storage of a StatefulSet cannot change: enlarge its claims, and run `kubectl delete statefulset %s --cascade=orphan` before the upgrade" $name) }}
{{- end -}}
# The list is not in the pods' template, so that other replicas restart none of them.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "kelp.labels" . | nindent 4 }}
data:
  {{- if .shard }}
  KELP_MEMBER: {{ include "kelp.members" . | quote }}
  {{- else }}
  KELP_JOIN: {{ include "kelp.join" . | quote }}
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations:
    kelp/storage: {{ $storage | quote }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-nodes
  # No node is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "kelp.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- print (include "kelp.nodeLabels" .) (include "kelp.podLabels" .) | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "kelp.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $otherwise := dict "kubernetes.io/hostname" "DoNotSchedule" "topology.kubernetes.io/zone" "ScheduleAnyway" }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $otherwise }}
          {{- /* With Honor a cordoned host does not count, so its pod joins another one, and nothing moves it back. */}}
          nodeTaintsPolicy: {{ ternary "Ignore" "Honor" (and (eq $otherwise "DoNotSchedule") (eq (include "kelp.spread" $) "strict")) }}
          labelSelector:
            matchLabels: {{- include "kelp.nodeLabels" $ | nindent 14 }}
        {{- end }}
      initContainers:
        - name: prepare
          args:
            - kube
            - prepare
            - --admin=/etc/kelp/certs/admin
            {{- if .Values.acceptCopy }}
            - --accept-copy
            {{- end }}
            {{- with .Values.restore.from }}
            - {{ include "kelp.text" (printf "--restore-from=%s" .) }}
            {{- if $.Values.shards }}
            - --sharded
            {{- end }}
            {{- end }}
            {{- with dig (toString .shard) .Values.restore.until .Values.restore.shardUntil }}
            - {{ include "kelp.text" (printf "--until=%s" .) }}
            {{- end }}
          {{- include "kelp.node" . | nindent 10 }}
      containers:
        - name: kelp
          args: [start]
          {{- include "kelp.node" . | nindent 10 }}
          ports:
            - { name: health, containerPort: 4799 }
            - { name: client, containerPort: 4800 }
            - { name: peer, containerPort: 4801 }
            - { name: heartbeat, containerPort: 4801, protocol: UDP }
            - { name: https, containerPort: 4802 }
            - { name: redis, containerPort: 6379 }
            {{- if .Values.shards }}
            - { name: redis-cluster, containerPort: 7000 }
            {{- end }}
            {{- if (.Values.sentinel).enabled }}
            - { name: sentinel, containerPort: 26379 }
            {{- end }}
          readinessProbe:
            httpGet: { port: health, path: /readyz }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          # It does not depend on a leader, which a restart would not bring back.
          livenessProbe:
            httpGet: { port: health, path: /livez }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
      volumes:
        {{- include "kelp.certificatesVolume" . | nindent 8 }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.storage.size }} }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "kelp.nodeLabels" . | nindent 6 }}
{{- end }}

{{- $name := include "kelp.name" . }}

{{/* Takes the root, the command of `kelp kube` with its arguments, and how often it may fail. */}}
{{- define "kelp.membersJob" -}}
{{- $root := first . }}{{ $words := index . 1 | splitList " " -}}
backoffLimit: {{ last . }}
template:
  metadata:
    labels: {{- print (include "kelp.labels" $root) (include "kelp.podLabels" $root) | nindent 6 }}
  spec:
    {{- include "kelp.jobPod" $root | nindent 4 }}
    restartPolicy: OnFailure
    containers:
      - name: {{ first $words }}
        args: {{ concat (list "kube") $words (list "--admin=/etc/kelp/certs/admin") | toJson }}
        {{- include "kelp.container" $root | nindent 8 }}
        env:
          - { name: KELP_DIR, value: /var/lib/kelp }
          - { name: KELP_CERTS, value: /etc/kelp/certs/{{ include "kelp.name" $root }}-0 }
          - { name: KELP_JOIN, value: {{ include "kelp.join" $root | quote }} }
        resources:
          requests: { cpu: 10m, memory: 64Mi }
          limits: { memory: 256Mi }
        volumeMounts: {{- include "kelp.certificatesMount" $root | nindent 10 }}
    volumes: {{- include "kelp.certificatesVolume" $root | nindent 6 }}
{{- end }}

{{- $namespace := .Release.Namespace }}
{{- $word := toString .Values.found }}
{{- $before := (lookup "v1" "ConfigMap" $namespace (printf "%s-founded" $name)).data }}
{{- $hasNewId := and (eq .Values.certificates.source "helm") (not (lookup "v1" "Secret" $namespace (include "kelp.caSecret" .))) }}
{{- $founds := and .Release.IsInstall (or $hasNewId (not $before)) }}
{{- /* An upgrade may mend an installation that has not come so far. */}}
{{- range (lookup "batch/v1" "Job" $namespace "").items }}
{{- if and (hasPrefix (printf "%s-found-" $name) .metadata.name) (not (dig "status" "succeeded" 0 .)) }}
{{- $founds = true }}
{{- end }}
{{- end }}
{{- if and $before (not $founds) .Values.restore.from (ne .Values.restore.from $before.restore) }}
{{- fail "restore.from has no effect on a cluster that was founded: restore into a new release" }}
{{- end }}
{{- if eq $word "never" }}
{{- $founds = false }}
{{- else if and $before $word (ne $word $before.found) }}
{{- $founds = true }}
{{- else if and .Release.IsInstall (not $founds) }}
{{- $hasVolume := false }}
{{- range until 9 }}
{{- $hasVolume = or $hasVolume (lookup "v1" "PersistentVolumeClaim" $namespace (printf "data-%s-%d" $name .)) }}
{{- end }}
{{- if not $hasVolume }}
{{- fail (printf "a cluster of this name was founded before, and its volumes are gone: restore a backup under another name, or delete the config map %s-founded to begin without data" $name) }}
{{- end }}
{{- end }}
# It outlives the release, as the certificates do, so that no later installation founds the cluster again.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-founded
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data:
  found: {{ $word | quote }}
  restore: {{ .Values.restore.from | quote }}
{{- if $founds }}
---
# Only this job lets empty nodes found a cluster. It is no hook, because `--wait` would wait for them first.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-found-{{ include "kelp.jobSuffix" . }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec: {{- include "kelp.membersJob" (list . "found" 20) | nindent 2 }}
{{- end }}

{{- $running := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- if and $running (gt (int $running.spec.replicas) (int .Values.replicas)) }}
---
# Removes members before their pods go.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-shrink
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- /* The hook runs before this upgrade creates a service account. */}}
{{- $hook := set (omit . "account") "account" (dig "spec" "template" "spec" "serviceAccountName" "default" $running) }}
spec: {{- include "kelp.membersJob" (list $hook "shrink" 3) | nindent 2 }}
{{- end }}
{{- if .Release.IsUpgrade }}
---
# Removes members that were left without a pod, as by a rollback.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-shrink-{{ include "kelp.jobSuffix" . }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec: {{- include "kelp.membersJob" (list . "shrink" 20) | nindent 2 }}
{{- end }}

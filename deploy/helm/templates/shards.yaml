{{- $name := include "kelp.name" . }}
{{- $shards := .Values.shards }}
{{- range (lookup "apps/v1" "StatefulSet" .Release.Namespace "").items }}
{{- $number := dig "spec" "selector" "matchLabels" "app.kubernetes.io/component" "" . | trimPrefix "node-s" }}
{{- /* The pods of an aborted split are never ready. */}}
{{- if and (eq .metadata.name (printf "%s-s%s" $name $number)) (not (hasKey $shards $number)) (dig "status" "readyReplicas" 0 .) }}
{{- fail (printf "shard %s serves, and shards are not merged: keep it in `shards`" $number) }}
{{- end }}
{{- end }}

{{- if $shards }}
{{- if gt (int .Values.replicas) 8 }}
{{- fail "with shards, replicas is at most 8" }}
{{- else if regexMatch "^(revision:)?[0-9]+$" (trim .Values.restore.until) }}
{{- fail "a revision applies to one shard: give restore.until a time or a revision for each shard, as in 0:123,1:456, or use restore.shardUntil" }}
{{- else if hasKey .Values.config "resp_cluster" }}
{{- fail "with shards, config.resp_cluster is set by the chart" }}
{{- end }}
{{- $command := "split" }}
{{- range $number, $parent := $shards }}
{{- if or (ge (int $parent) (int $number)) (and $parent (not (hasKey $shards (int $parent | toString)))) }}
{{- fail (printf "shard %s must be split from 0, or from a listed shard with a lower number" $number) }}
{{- end }}
{{- $command = printf "%s %s:%d:%s" $command $number (int $parent) (include "kelp.join" (set (omit $ "shard") "shard" (int $number))) }}
{{- end }}
# Makes the shards that do not exist yet. It is no hook, because it needs their pods.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-split-{{ include "kelp.jobSuffix" . }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec: {{- include "kelp.membersJob" (list . $command 20) | nindent 2 }}
{{- end }}

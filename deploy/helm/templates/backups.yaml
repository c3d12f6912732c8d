{{- /* Refuses a directory for backups that is on a node's own volume. It renders nothing. */}}
{{- $targets := dict "backups.to" .Values.backups.to }}
{{- range .Values.extraEnv }}
{{- if eq (toString .name) "KELP_BACKUP_TO" }}{{ $_ := set $targets "KELP_BACKUP_TO in extraEnv" (toString .value) }}{{ end }}
{{- end }}

{{- $dataVolumes := list "data" }}
{{- $claim := printf "^data-%s(-s[0-9]+)?-[0-8]$" (include "kelp.name" .) }}
{{- range .Values.extraVolumes }}
{{- if regexMatch $claim (toString (.persistentVolumeClaim).claimName) }}{{ $dataVolumes = append $dataVolumes .name }}{{ end }}
{{- end }}

{{- range $source, $target := $targets }}
{{- /* The deepest mount above the directory holds it. */}}
{{- $holder := dict "name" "" "path" "" }}
{{- range prepend ($.Values.extraVolumeMounts | default list) (dict "name" "data" "mountPath" "/var/lib/kelp") }}
{{- $path := toString .mountPath | clean }}
{{- if and (hasPrefix (print $path "/") (print (clean (toString $target)) "/")) (gt (len $path) (len $holder.path)) }}
{{- $holder = dict "name" .name "path" $path }}
{{- end }}
{{- end }}
{{- if has $holder.name $dataVolumes }}
{{- fail (printf "%s: %s is on a node's data volume, so the backups would be lost with the data: use s3://BUCKET/PREFIX, or a directory on a volume that all nodes share, from extraVolumes and extraVolumeMounts" $source $target) }}
{{- end }}
{{- end }}

{{/* Short enough for the names of jobs and for the label of a pod's revision. */}}
{{- define "kelp.name" -}}
{{- ternary .Release.Name (printf "%s-kelp" .Release.Name) (contains "kelp" .Release.Name) | trunc 42 | trimSuffix "-" -}}
{{- end }}

{{/* A job cannot be changed. Tools that only render the chart have the same revision each time. */}}
{{- define "kelp.jobSuffix" -}}
{{ .Release.Revision }}-{{ list .Chart.Version .Values | toJson | sha256sum | trunc 6 }}
{{- end }}

{{- define "kelp.labels" -}}
app.kubernetes.io/name: kelp
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The numbers of all shards, as a JSON list. A template gets the root with `shard` for one besides 0. */}}
{{- define "kelp.shards" -}}
{{- prepend (keys .Values.shards | sortAlpha) "0" | toJson }}
{{- end }}

{{/* The name of a shard's StatefulSet. */}}
{{- define "kelp.set" -}}
{{ include "kelp.name" . }}{{ with .shard }}-s{{ . }}{{ end }}
{{- end }}

{{- define "kelp.nodeLabels" -}}
{{ include "kelp.labels" . }}
app.kubernetes.io/component: node{{ with .shard }}-s{{ . }}{{ end }}
{{- end }}

{{/* These two take the root and the ordinal of a pod. */}}
{{- define "kelp.id" -}}
{{ add (mul 10 (int (first .).shard)) (last .) 1 }}
{{- end }}

{{- define "kelp.host" -}}
{{- $root := first . }}{{ $name := include "kelp.set" $root -}}
{{ $name }}-{{ last . }}.{{ $name }}-nodes.{{ $root.Release.Namespace }}.svc.{{ $root.Values.clusterDomain }}
{{- end }}

{{- define "kelp.join" -}}
{{- range until (int .Values.replicas) -}}
{{ if . }},{{ end }}{{ include "kelp.set" $ }}-{{ . }}={{ include "kelp.host" (list $ .) }}:4801
{{- end }}
{{- end }}

{{/* The option `member` of a shard besides 0: node 1, through which it finds shard 0, and its own nodes. */}}
{{- define "kelp.members" -}}
id=1,peer={{ include "kelp.host" (list (omit . "shard") 0) }}:4801
{{- range until (int .Values.replicas) -}}
;id={{ include "kelp.id" (list $ .) }},name={{ include "kelp.set" $ }}-{{ . }},peer={{ include "kelp.host" (list $ .) }}:4801
{{- end }}
{{- end }}

{{/* The names in a node's certificate, as a JSON list. Takes the root, the ordinal and the cluster id. */}}
{{- define "kelp.dnsNames" -}}
{{- $root := first . }}{{ $pod := initial . }}
{{- $names := list (printf "n%s.%s.kelp.internal" (include "kelp.id" $pod) (last .)) (include "kelp.host" $pod) "localhost" }}
{{- $name := include "kelp.name" $root }}
{{- range $service := list $name (printf "%s-nodes" $name) }}
{{- $short := printf "%s.%s" $service $root.Release.Namespace }}
{{- $names = concat $names (list $service $short (printf "%s.svc" $short) (printf "%s.svc.%s" $short $root.Values.clusterDomain)) }}
{{- end }}
{{- concat $names $root.Values.certificates.dnsNames | toJson }}
{{- end }}

{{/* The secret that has ca.crt. */}}
{{- define "kelp.caSecret" -}}
{{- $certificates := .Values.certificates }}
{{- if eq $certificates.source "secret" }}
{{- required "certificates.secretName is needed with the source `secret`" $certificates.secretName }}
{{- else if $certificates.secretName }}
{{- fail "certificates.secretName needs certificates.source=secret" }}
{{- else if eq $certificates.source "helm" }}
{{- include "kelp.name" . }}-certificates
{{- else }}
{{- include "kelp.name" . }}-admin
{{- end }}
{{- end }}

{{/* A folder for each pod that there may be, so that other replicas restart none, and one for the administrator. */}}
{{- define "kelp.certificatesVolume" -}}
{{- $name := include "kelp.name" . }}
{{- $bundles := list (list "admin" "admin" "client") }}
{{- range until 9 }}
{{- $bundles = append $bundles (list (printf "n%s" (include "kelp.id" (list $ .))) (printf "%s-%d" (include "kelp.set" $) .) "node") }}
{{- end -}}
- name: certificates
  projected:
    defaultMode: 0440
    sources:
      {{- range $bundles }}
      {{- $holder := first . }}{{ $folder := index . 1 }}{{ $file := last . }}
      {{- $isManaged := eq $.Values.certificates.source "cert-manager" }}
      - secret:
          name: {{ ternary (printf "%s-%s" $name $holder) (include "kelp.caSecret" $) $isManaged | quote }}
          optional: {{ ne $holder "admin" }}
          items:
            - { key: ca.crt, path: {{ $folder }}/ca.crt }
            - { key: {{ ternary "tls" $holder $isManaged }}.crt, path: {{ $folder }}/{{ $file }}.crt }
            - { key: {{ ternary "tls" $holder $isManaged }}.key, path: {{ $folder }}/{{ $file }}.key }
      {{- end }}
{{- end }}

{{- define "kelp.certificatesMount" -}}
- { name: certificates, mountPath: /etc/kelp/certs, readOnly: true }
{{- end }}

{{/* `strict` or `loose`, for a shard. Pods that share a host may have no other, so an upgrade does not make them strict. */}}
{{- define "kelp.spread" -}}
{{- $hosts := list }}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "kelp.set" .) }}
{{- range dig "spec" "template" "spec" "topologySpreadConstraints" list $running }}
{{- if and (not $.Values.spread) (eq .topologyKey "kubernetes.io/hostname") (eq (toString .nodeTaintsPolicy) "Honor") }}
{{- range (lookup "v1" "Pod" $.Release.Namespace "").items }}
{{- if regexMatch (printf "^%s-[0-8]$" $running.metadata.name) .metadata.name }}{{ $hosts = append $hosts .spec.nodeName | compact }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- .Values.spread | default (ternary "strict" "loose" (eq (len $hosts) (len (uniq $hosts)))) }}
{{- end }}

{{/* The name of the service account. After --reuse-values, a value that the earlier chart lacked is absent. */}}
{{- define "kelp.account" -}}
{{- $account := .Values.serviceAccount | default dict }}
{{- $account.name | default (ternary (include "kelp.name" .) "default" (not (empty $account.create))) }}
{{- end }}

{{/* The operator's labels, as further lines of a pod's labels. */}}
{{- define "kelp.podLabels" -}}
{{- range $key, $value := .Values.podLabels }}
{{- if hasKey (include "kelp.nodeLabels" $ | fromYaml) $key }}
{{- fail (printf "podLabels must not set %s: the chart selects its pods by it" $key) }}
{{- end }}
{{ toJson $key }}: {{ toJson $value }}
{{- end }}
{{- end }}

{{/* What the pods of jobs have. A rule that keeps the nodes apart could leave no host for them. */}}
{{- define "kelp.jobPod" -}}
{{ include "kelp.pod" . }}
{{- with (.Values.affinity).nodeAffinity }}
affinity: { nodeAffinity: {{ toJson . }} }
{{- end }}
{{- end }}

{{/* What all pods have. The root may have another `account`. */}}
{{- define "kelp.pod" -}}
{{- $security := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
{{- range $field, $value := .Values.podSecurityContext }}
{{- $_ := set $security $field $value }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $security $field }}{{ end }}
{{- end -}}
# A service named kelp would set variables that begin with KELP_.
enableServiceLinks: false
automountServiceAccountToken: false
serviceAccountName: {{ .account | default (include "kelp.account" .) | quote }}
securityContext: {{ toJson $security }}
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
priorityClassName: {{ .Values.priorityClassName | quote }}
{{- end }}

{{/* What all containers have. */}}
{{- define "kelp.container" -}}
{{- $version := printf ":%s" (.Values.image.tag | default .Chart.AppVersion) }}
{{- with .Values.image.digest }}{{ $version = printf "@%s" . }}{{ end -}}
image: {{ print .Values.image.repository $version | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
command: [kelp]
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* A value as an argument or a variable, in which Kubernetes would expand $(NAME). */}}
{{- define "kelp.text" -}}
{{- ternary . (toJson .) (kindIs "string" .) | replace "$" "$$" | quote }}
{{- end }}

{{/* The users as JSON, with that of Prometheus. */}}
{{- define "kelp.users" -}}
{{- $users := deepCopy (.Values.users | default dict) }}
{{- if .Values.monitoring.serviceMonitor }}
{{- if hasKey $users "prometheus" }}{{ fail "users.prometheus is made by monitoring.serviceMonitor" }}{{ end }}
{{- $_ := set $users "prometheus" (dict "roles" (list "metrics")) }}
{{- end }}
{{- toJson $users }}
{{- end }}

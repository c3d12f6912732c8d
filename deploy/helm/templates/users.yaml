{{- $name := include "kelp.name" . }}
{{- $users := include "kelp.users" . | fromJson }}
{{- if $users }}
{{- $kept := dig "data" dict (lookup "v1" "Secret" .Release.Namespace (printf "%s-users" $name)) }}
{{- $generated := dict }}
{{- range $user, $spec := $users }}
{{- if not (or $spec.passwordSecret $spec.certificates) }}
{{- $_ := set $generated $user (get $kept $user | default (randAlphaNum 32 | b64enc)) }}
{{- $_ := set $spec "passwordSecret" (dict "name" (printf "%s-users" $name) "key" $user) }}
{{- end }}
{{- end }}
{{- if .Values.monitoring.serviceMonitor }}
{{- $_ := set $generated "-prometheus-name" ("prometheus" | b64enc) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-users
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
data: {{ toJson $generated }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-users-{{ include "kelp.jobSuffix" . }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec:
  backoffLimit: 20
  template:
    metadata:
      labels: {{- print (include "kelp.labels" .) (include "kelp.podLabels" .) | nindent 8 }}
    spec:
      {{- include "kelp.jobPod" . | nindent 6 }}
      restartPolicy: OnFailure
      # As the first process of a container, `kelp user` ignores SIGTERM.
      terminationGracePeriodSeconds: 1
      containers:
        {{- range $number, $user := keys $users | sortAlpha }}
        {{- $spec := get $users $user }}
        - name: user-{{ $number }}
          args:
            - user
            - add
            - {{ $user | quote }}
            - --replace
            - --role={{ join "," $spec.roles }}
            {{- range $spec.prefixes }}
            - {{ include "kelp.text" (printf "--prefix=%s" .) }}
            {{- end }}
            {{- range $spec.certificates }}
            - {{ include "kelp.text" (printf "--certificate=%s" .) }}
            {{- end }}
            {{- with $spec.rules }}
            - {{ include "kelp.text" (printf "--rules=%s" .) }}
            {{- end }}
            {{- if $spec.passwordSecret }}
            - --new-password-file=/etc/kelp/passwords/{{ $user }}
            {{- end }}
            - --endpoints={{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}:4800
            - --certs=/etc/kelp/certs/admin
            - --timeout=1h
          {{- include "kelp.container" $ | nindent 10 }}
          resources:
            requests: { cpu: 10m, memory: 32Mi }
            limits: { memory: 256Mi }
          volumeMounts:
            {{- include "kelp.certificatesMount" $ | nindent 12 }}
            - { name: passwords, mountPath: /etc/kelp/passwords, readOnly: true }
        {{- end }}
      volumes:
        {{- include "kelp.certificatesVolume" . | nindent 8 }}
        - name: passwords
          projected:
            defaultMode: 0440
            sources:
              {{- range $user, $spec := $users }}
              {{- with $spec.passwordSecret }}
              - secret:
                  name: {{ .name | quote }}
                  items: [{ key: {{ .key | quote }}, path: {{ $user | quote }} }]
              {{- end }}
              {{- end }}
{{- end }}

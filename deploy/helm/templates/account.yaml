{{- $account := .Values.serviceAccount | default dict }}
{{- if $account.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "kelp.account" . | quote }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations: {{ $account.annotations | default dict | toJson }}
{{- else if $account.annotations }}
{{- fail "serviceAccount.annotations needs serviceAccount.create=true: annotate an existing account yourself" }}
{{- end }}

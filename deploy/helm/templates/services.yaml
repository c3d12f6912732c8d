{{- $name := include "kelp.name" . -}}
# For applications: the nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "kelp.nodeLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 4800 }
    - { name: redis, port: 6379 }
---
# A name for each node, which the others need before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "kelp.nodeLabels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "kelp.nodeLabels" . | nindent 4 }}
  ports:
    - { name: client, port: 4800 }
    - { name: peer, port: 4801 }
    - { name: https, port: 4802 }
    - { name: redis, port: 6379 }

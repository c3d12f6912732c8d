{{- $name := include "kelp.name" . }}
{{- $certificates := .Values.certificates }}
{{- if and (ne $certificates.source "cert-manager") (or $certificates.clusterId $certificates.issuerRef) }}
{{- fail "certificates.clusterId and issuerRef need certificates.source=cert-manager" }}
{{- end }}
{{- if and (eq $certificates.source "secret") $certificates.dnsNames }}
{{- fail "certificates.dnsNames has no effect on your own certificates" }}
{{- end }}

{{- if eq $certificates.source "helm" }}
{{- $secret := printf "%s-certificates" $name }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace $secret }}
{{- $further := join "," $certificates.dnsNames }}
{{- if and .Release.IsUpgrade (not $kept) }}
{{- fail (printf "the secret %s is gone, and new certificates would be of another cluster" $secret) }}
{{- else if and $kept (ne $further (dig "metadata" "annotations" "kelp/dns-names" "" $kept)) }}
{{- fail "certificates.dnsNames cannot change: the key of the CA was not kept" }}
{{- end }}
{{- range keys .Values.shards }}
{{- if not (ternary (le (int .) (int $certificates.shardMax)) (hasKey (dig "data" dict $kept) (printf "n%s1.crt" .)) (empty $kept)) }}
{{- fail (printf "shard %s has no certificates: certificates.shardMax must cover it at the installation" .) }}
{{- end }}
{{- end }}
# The certificates name the cluster, so they stay with its volumes. The key of the CA is not kept.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  labels: {{- include "kelp.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    kelp/dns-names: {{ $further | quote }}
data:
  {{- if $kept }}
  {{- toYaml $kept.data | nindent 2 }}
  {{- else }}
  {{- $cluster := randBytes 32 | sha256sum | trunc 32 }}
  {{- $ca := genCAWithKey (printf "kelp %s" $cluster) 3660 (genPrivateKey "ecdsa") }}
  {{- $holders := dict "admin" (list (printf "u.admin.%s.kelp.internal" $cluster)) }}
  {{- range until (add1 $certificates.shardMax | int) }}{{ $shard := set (omit $ "shard") "shard" (int .) }}
  {{- range until 9 }}
  {{- $_ := set $holders (printf "n%s" (include "kelp.id" (list $shard .))) (include "kelp.dnsNames" (list $shard . $cluster) | fromJsonArray) }}
  {{- end }}
  {{- end }}
  ca.crt: {{ $ca.Cert | b64enc }}
  {{- range $holder, $names := $holders }}
  {{- $issued := genSignedCertWithKey $holder nil $names 3650 $ca (genPrivateKey "ecdsa") }}
  {{ $holder }}.crt: {{ $issued.Cert | b64enc }}
  {{ $holder }}.key: {{ $issued.Key | b64enc }}
  {{- end }}
  {{- end }}

{{- else if eq $certificates.source "cert-manager" }}
{{- $cluster := required "certificates.clusterId is needed with cert-manager: `openssl rand -hex 16`" $certificates.clusterId }}
{{- if not $certificates.issuerRef }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-root
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-ca
  isCA: true
  commonName: kelp {{ $cluster }}
  duration: 175200h
  # With another key, the nodes would have to trust it first.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: {{ $name }}-root }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  labels: {{- include "kelp.labels" . | nindent 4 }}
spec:
  ca: { secretName: {{ $name }}-ca }
{{- end }}
{{- $holders := dict "admin" (list (printf "u.admin.%s.kelp.internal" $cluster)) }}
{{- range include "kelp.shards" . | fromJsonArray }}{{ $shard := set (omit $ "shard") "shard" (int .) }}
{{- range until (int $.Values.replicas) }}
{{- $_ := set $holders (printf "n%s" (include "kelp.id" (list $shard .))) (include "kelp.dnsNames" (list $shard . $cluster) | fromJsonArray) }}
{{- end }}
{{- end }}
{{- range $holder, $names := $holders }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-{{ $holder }}
  labels: {{- include "kelp.labels" $ | nindent 4 }}
spec:
  secretName: {{ $name }}-{{ $holder }}
  commonName: {{ $holder }}
  dnsNames: {{ toJson $names }}
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256 }
  issuerRef: {{ $certificates.issuerRef | default (dict "name" (printf "%s-ca" $name)) | toJson }}
{{- end }}
{{- end }}

{{- if .Values.tls.issuerRef }}
{{- $name := include "engram.name" . }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ quote $name }}
  {{- include "engram.metadata" . | nindent 2 }}
spec:
  secretName: {{ include "engram.tlsSecret" . }}
  issuerRef: {{ toJson .Values.tls.issuerRef }}
  privateKey: {algorithm: ECDSA}
  usages: [digital signature, server auth, client auth]
  # No common name: with auth on, it would be taken for a user.
  subject: {organizations: [engram]}
  dnsNames:
    - "*.{{ include "engram.domain" . }}"
    - {{ include "engram.domain" . }}
    - {{ quote $name }}
    - {{ $name }}.{{ .Release.Namespace }}
    - {{ $name }}.{{ .Release.Namespace }}.svc
    - {{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
    - localhost
{{- end }}

{{- define "engram.name" -}}
{{ .Values.name | default .Release.Name }}
{{- end }}

{{/* A pod's host name is POD.DOMAIN. */}}
{{- define "engram.domain" -}}
{{ include "engram.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "engram.selector" -}}
app.kubernetes.io/name: engram
app.kubernetes.io/instance: {{ include "engram.name" . | quote }}
{{- end }}

{{/* Ends with the labels, so that more can follow. */}}
{{- define "engram.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "engram.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* Empty without TLS. */}}
{{- define "engram.tlsSecret" -}}
{{ if .Values.tls.issuerRef }}{{ include "engram.name" . }}-tls{{ else }}{{ .Values.tls.secret }}{{ end }}
{{- end }}

{{- define "engram.scheme" -}}
{{ if include "engram.tlsSecret" . }}https{{ else }}http{{ end }}
{{- end }}

{{/* A value as text. Helm would print a large number with an exponent. */}}
{{- define "engram.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else }}{{ toJson . }}{{ end }}
{{- end }}

{{/* What the member's container and the keeper's share: the member runs the keeper's program to restore. */}}
{{- define "engram.container" -}}
{{- $tls := include "engram.tlsSecret" . -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: POD_UID
    valueFrom: {fieldRef: {fieldPath: metadata.uid}}
  {{- if $tls }}
  - {name: ETCDCTL_ENDPOINTS, value: "https://localhost:2379"}
  - {name: ETCDCTL_CACERT, value: /etc/engram/tls/ca.crt}
  - {name: ETCDCTL_CERT, value: /etc/engram/tls/tls.crt}
  - {name: ETCDCTL_KEY, value: /etc/engram/tls/tls.key}
  {{- end }}
  {{- if .Values.backups.secret }}
  - {name: ENGRAM_KEEPER_STATE_DIR, value: {{ .Values.storage.mountPath }}/keeper}
  - {name: ENGRAM_KEEPER_ENDPOINTS, value: "{{ include "engram.scheme" . }}://$(POD_NAME).{{ include "engram.domain" . }}:2379"}
  {{- if $tls }}
  - {name: ENGRAM_KEEPER_CACERT, value: /etc/engram/tls/ca.crt}
  - {name: ENGRAM_KEEPER_CERT, value: /etc/engram/tls/tls.crt}
  - {name: ENGRAM_KEEPER_KEY, value: /etc/engram/tls/tls.key}
  {{- end }}
  {{- if .Values.auth.secret }}
  - {name: ENGRAM_KEEPER_USER, value: root}
  - {name: ENGRAM_KEEPER_PASSWORD_FILE, value: /etc/engram/auth/password}
  {{- end }}
  {{- end }}
volumeMounts:
  - {name: {{ .Values.storage.claim | quote }}, mountPath: {{ .Values.storage.mountPath }}}
  - {name: engram-tmp, mountPath: /tmp}
  {{- if .Values.auth.secret }}
  - {name: engram-auth, mountPath: /etc/engram/auth, readOnly: true}
  {{- end }}
  {{- if $tls }}
  - {name: engram-tls, mountPath: /etc/engram/tls, readOnly: true}
  {{- end }}
  {{- if .Values.backups.secret }}
  - {name: engram-keeper, mountPath: /etc/engram-keeper, readOnly: true}
  {{- end }}
  {{- if .Values.restore.file }}
  - {name: engram-snapshot, mountPath: /snapshot, readOnly: true}
  {{- end }}
{{- end }}

{{- if .Values.monitoring.enabled }}
{{- $groups := (.Files.Get "alerts/server.yaml" | fromYaml).groups }}
{{- if .Values.backups.secret }}
{{- $groups = concat $groups (.Files.Get "alerts/keeper.yaml" | fromYaml).groups }}
{{- end }}
{{- $metadata := include "engram.metadata" . | fromYaml }}
{{- $metadata = merge $metadata (dict "name" (include "engram.name" .) "labels" .Values.monitoring.labels) }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "engram.selector" . | nindent 6 }}
  # The alerts expect these jobs.
  endpoints:
    - port: metrics
      relabelings: [{action: replace, targetLabel: job, replacement: engram}]
    {{- if .Values.backups.secret }}
    - port: keeper
      relabelings: [{action: replace, targetLabel: job, replacement: engram-keeper}]
    {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}

apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "engram.name" . | quote }}
  {{- include "engram.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  # A pod that waits must not block the drain of its node.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "engram.selector" . | nindent 6 }}

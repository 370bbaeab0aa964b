apiVersion: v1
kind: Service
metadata:
  name: {{ include "engram.name" . | quote }}
  {{- include "engram.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "engram.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "engram.name" . }}-headless
  {{- include "engram.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Pods ask each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "engram.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
    - {name: metrics, port: 2381, targetPort: metrics}
    {{- if .Values.backups.secret }}
    - {name: keeper, port: 9380, targetPort: keeper}
    {{- end }}

{{- include "engram.checks" . }}
{{- $name := include "engram.name" . }}
{{- $domain := include "engram.domain" . }}
{{- $scheme := include "engram.scheme" . }}
{{- $tls := include "engram.tlsSecret" . }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | quote }}
  {{- include "engram.metadata" . | nindent 2 }}
spec:
  # The pods ask the API server for this number. In their template, a change of it would restart them all.
  replicas: {{ int .Values.replicas }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "engram.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "engram.selector" . | nindent 8 }}
      annotations:
        {{- merge (dict "kubectl.kubernetes.io/default-container" "engram") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      serviceAccountName: {{ $name | quote }}
      # A Service named etcd would set ETCD_* variables, which the server reads as flags.
      enableServiceLinks: false
      # A member waits for up to 50 s while the quorum needs it.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: {{ int .Values.user }}
        runAsGroup: {{ int .Values.user }}
        fsGroup: {{ int .Values.user }}
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range $key, $weight := dict "kubernetes.io/hostname" 100 "topology.kubernetes.io/zone" 50 }}
            - weight: {{ $weight }}
              podAffinityTerm:
                topologyKey: {{ $key }}
                labelSelector:
                  matchLabels:
                    {{- include "engram.selector" $ | nindent 20 }}
            {{- end }}
      {{- range $key := list "nodeSelector" "tolerations" "priorityClassName" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      {{- if .Values.backups.secret }}
      # A sidecar is stopped after the member, which may serve for most of the grace period.
      initContainers:
        # No readiness probe: a store that is down must not take the member out of its Service.
        - name: keeper
          restartPolicy: Always
          command: [engram-keeper, run]
          ports:
            - {name: keeper, containerPort: 9380}
          livenessProbe:
            httpGet: {path: /healthz, port: keeper}
            periodSeconds: 30
            timeoutSeconds: 15
            failureThreshold: 10
          resources: {{ toJson .Values.backups.resources }}
          {{- include "engram.container" . | nindent 10 }}
      {{- end }}
      containers:
        - name: engram
          command: [engram]
          args:
            - --engram-statefulset={{ $name }}
            - --name=$(POD_NAME)
            - --engram-pod-uid=$(POD_UID)
            - --data-dir={{ .Values.storage.mountPath }}/data
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls={{ $scheme }}://$(POD_NAME).{{ $domain }}:2379
            - --initial-advertise-peer-urls={{ $scheme }}://$(POD_NAME).{{ $domain }}:2380
            {{- if .Values.restore.file }}
            - {{ printf "--engram-restore=/snapshot/%s" .Values.restore.file | quote }}
            {{- else }}
            - --engram-restore={{ include "engram.text" .Values.restore.to }}
            {{- end }}
            {{- with .Values.restore.undoUntil }}
            - --engram-undo-until={{ . }}
            {{- end }}
            {{- if .Values.backups.secret }}
            - --engram-backups
            {{- end }}
            {{- if .Values.auth.secret }}
            - --engram-root-password-file=/etc/engram/auth/password
            {{- end }}
            {{- if $tls }}
            {{- range list "" "peer-" }}
            - --{{ . }}client-cert-auth
            - --{{ . }}cert-file=/etc/engram/tls/tls.crt
            - --{{ . }}key-file=/etc/engram/tls/tls.key
            - --{{ . }}trusted-ca-file=/etc/engram/tls/ca.crt
            {{- end }}
            # Reverse DNS is late in pods. The name keeps a client's certificate from passing as a peer's.
            - --peer-skip-client-san-verification
            - --peer-cert-allowed-hostname={{ $name }}-0.{{ $domain }}
            {{- end }}
            {{- range $flag, $value := .Values.flags }}
            - {{ printf "--%s=%s" $flag (include "engram.text" $value) | quote }}
            {{- end }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # The port is closed while a pod waits, which may be for a person.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 15
            failureThreshold: 1000000000
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 15
            failureThreshold: 8
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          resources: {{ .Values.resources | default dict | toJson }}
          {{- include "engram.container" . | nindent 10 }}
      volumes:
        - {name: engram-tmp, emptyDir: {}}
        # The mode 288 is 0440.
        {{- with .Values.auth.secret }}
        - name: engram-auth
          secret: {secretName: {{ quote . }}, defaultMode: 288, items: [{key: {{ quote $.Values.auth.key }}, path: password}]}
        {{- end }}
        {{- with $tls }}
        - name: engram-tls
          secret:
            secretName: {{ quote . }}
            defaultMode: 288
            # Named, so that the pod's events say which key is missing.
            items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
        {{- end }}
        {{- with .Values.backups.secret }}
        - name: engram-keeper
          secret: {secretName: {{ quote . }}, defaultMode: 288}
        {{- end }}
        {{- with .Values.restore.volume }}
        - name: engram-snapshot
          {{- toYaml . | nindent 10 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ quote .Values.storage.claim }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}

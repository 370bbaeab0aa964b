{{/* What the schema cannot check, or could not explain. */}}
{{- define "engram.checks" -}}
{{- $name := include "engram.name" . }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
  {{- fail (printf "%q cannot name a StatefulSet and a Service: set name to at most 52 lower-case letters, digits and dashes, with a letter first" $name) }}
{{- end }}

{{- if regexMatch "^/(tmp|etc|usr|lib|lib64|bin|dev|proc|sys|snapshot)(/|$)" .Values.storage.mountPath }}
  {{- fail (printf "storage.mountPath: the pod needs %s for other files; choose a folder such as /var/lib/engram" .Values.storage.mountPath) }}
{{- end }}
{{- if regexMatch "^engram-(tmp|auth|tls|keeper|snapshot)$" .Values.storage.claim }}
  {{- fail (printf "storage.claim: another volume of the pod is named %s; choose a name such as data" .Values.storage.claim) }}
{{- end }}

{{- if and (ne .Values.auth.key "password") (not .Values.auth.secret) }}
  {{- fail "auth.key is set, but auth would be off: set auth.secret too" }}
{{- end }}

{{- if and .Values.tls.secret .Values.tls.issuerRef }}
  {{- fail "tls.secret and tls.issuerRef each give a certificate: set only one" }}
{{- end }}
{{- if and .Values.tls.issuerRef (not .Values.tls.issuerRef.name) }}
  {{- fail "tls.issuerRef names no issuer: set tls.issuerRef.name" }}
{{- end }}

{{- if and .Values.backups.secret (hasSuffix "engram-server/etcd" .Values.image.repository) }}
  {{- fail "backups need the keeper, which the image engram-server/etcd lacks: set image.repository to engram/etcd in your registry" }}
{{- end }}

{{- with .Values.restore }}
{{- $to := include "engram.text" .to }}
{{- $time := "[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}(\\.[0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})" }}
{{- if not (regexMatch (printf "^(latest|never|[1-9][0-9]{0,17}|%s)$" $time) $to) }}
  {{- fail (printf "restore.to is %q: give latest, never, a revision, or a time such as 2027-01-08T14:30:00Z" $to) }}
{{- end }}
{{- if not (regexMatch (printf "^(%s)?$" $time) .undoUntil) }}
  {{- fail (printf "restore.undoUntil is %q: give a time such as 2027-01-08T15:00:00Z" .undoUntil) }}
{{- end }}
{{- range $key, $text := dict "to" $to "undoUntil" .undoUntil }}
{{- if and (contains "T" $text) (or (toDate "2006-01-02T15:04:05Z07:00" $text).IsZero (not (hasPrefix "20" $text))) }}
  {{- fail (printf "restore.%s is %q, which is no time of the calendar in this century" $key $text) }}
{{- end }}
{{- end }}
{{- with .undoUntil }}
{{- $until := toDate "2006-01-02T15:04:05Z07:00" . }}
{{- if $until.After (now | dateModify "1s") }}
  {{- fail (printf "restore.undoUntil is %s, which is in the future, and would give up writes that are yet to come. It is now %s" . (dateInZone "2006-01-02T15:04:05Z" now "UTC")) }}
{{- end }}
{{- if and (contains "T" $to) ($until.Before (toDate "2006-01-02T15:04:05Z07:00" $to)) }}
  {{- fail (printf "restore.undoUntil is %s, which is before restore.to: give the present time" .) }}
{{- end }}
{{- end }}
{{- if ne (empty .file) (empty .volume) }}
  {{- fail "a snapshot needs both restore.volume and restore.file, its path in that volume" }}
{{- end }}
{{- if and .file (ne $to "latest") }}
  {{- fail "restore.to and restore.file each say what to restore: set only one" }}
{{- end }}
{{- if or (isAbs .file) (has ".." (splitList "/" .file)) }}
  {{- fail (printf "restore.file is %q: give a path within restore.volume, such as snapshot.db" .file) }}
{{- end }}
{{- if not (or $.Values.backups.secret (has $to (list "latest" "never"))) }}
  {{- fail (printf "restore.to is %s, but there are no backups to restore from: set backups.secret" $to) }}
{{- end }}
{{- if not (or .undoUntil (has $to (list "latest" "never"))) }}
  {{- fail (printf "restore.to is %s, which undoes all later writes. Set restore.undoUntil to the present time, so that it can never undo more" $to) }}
{{- end }}
{{- end }}

{{- $own := list
  "name" "data-dir" "wal-dir" "config-file" "force-new-cluster" "initial-cluster.*" "discovery.*" "listen-.*" ".*advertise-.*"
  "(peer-)?(auto-tls|client-cert-auth|trusted-ca-file|(client-)?(cert|key)-file)" "peer-cert-allowed-.*" ".*peer-skip-client-san-verification"
  "engram-(statefulset|pod-uid|root-password-file|backups|restore|undo-until|cluster-record|autopilot|autopilot-credentials-file)" "help" "h" "version" }}
{{- range $flag, $_ := .Values.flags }}
{{- if not (regexMatch "^[a-z][a-z0-9-]*$" $flag) }}
  {{- fail (printf "flags: %q is no flag's name; write it without dashes in front, as in {auto-compaction-retention: 1h}" $flag) }}
{{- end }}
{{- if regexMatch (printf "^(%s)$" (join "|" $own)) $flag }}
  {{- fail (printf "flags.%s: the chart and its pods decide that flag; remove it" $flag) }}
{{- end }}
{{- if not (has $flag ($.Files.Lines "flags.txt")) }}
  {{- fail (printf "flags.%s: the server has no such flag; see engram --help" $flag) }}
{{- end }}
{{- end }}
{{- end }}

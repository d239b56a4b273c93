{{/* Kubernetes would expand $(NAME) in a variable's value. */}}
{{- define "literal" }}{{ replace "$" "$$" . | quote }}{{ end }}

{{/* The revision that last changed the password. It restarts the pods, and unlike a hash it reveals nothing. */}}
{{- define "passwordRevision" }}
{{- $old := lookup "v1" "Secret" .Release.Namespace "database" }}
{{- $same := eq (dig "data" "PGPASSWORD" "" $old) (b64enc .Values.database.password) }}
{{- ternary (dig "metadata" "annotations" "password-revision" "" $old) .Release.Revision $same | quote }}
{{- end }}

{{/* The settings that Patroni reads from Kubernetes, and applies without a restart. README.md explains them. */}}
{{- define "patroniSettings" }}
{{- $isReplicated := gt (int .Values.databaseMembers) 1 }}
ttl: 15
loop_wait: 2
retry_timeout: 6
failsafe_mode: true
synchronous_mode: {{ $isReplicated }}
synchronous_mode_strict: {{ $isReplicated }}
synchronous_node_count: 2
maximum_lag_on_failover: 1000000000000000
postgresql: {use_slots: false, parameters: {wal_keep_size: 256MB}}
{{- end }}

{{/* Kubernetes would expand $(NAME) in a variable's value. */}}
{{- define "literal" }}{{ replace "$" "$$" . | quote }}{{ end }}

{{/* The revision that last changed the password. It restarts the pods, and unlike a hash it reveals nothing. */}}
{{- define "passwordRevision" }}
{{- $old := lookup "v1" "Secret" .Release.Namespace "database" }}
{{- $same := eq (dig "data" "PGPASSWORD" "" $old) (b64enc .Values.database.password) }}
{{- ternary (dig "metadata" "annotations" "password-revision" "" $old) .Release.Revision $same | quote }}
{{- end }}

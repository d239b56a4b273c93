{{/* Kubernetes would expand $(NAME) in a variable's value. */}}
{{- define "literal" }}{{ replace "$" "$$" . | quote }}{{ end }}

{{/* The name changes with the password, which restarts the pods that use it. */}}
{{- define "secret" }}database-{{ sha256sum .Values.database.password | trunc 5 }}{{ end }}

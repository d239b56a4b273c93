# Patroni keeps its state in Endpoints. Kubernetes deletes those that have no Service.
{{- range list "config" "sync" }}
apiVersion: v1
kind: Service
metadata: {name: database-{{ . }}}
spec: {clusterIP: None}
---
{{- end }}
# Patroni's `bootstrap.dcs` would apply only once. Helm leaves the annotations alone that Patroni adds here.
apiVersion: v1
kind: Endpoints
metadata:
  name: database-config
  labels: {app: database, cluster-name: database}
  annotations: {config: {{ include "patroniSettings" . | fromYaml | toJson | quote }}}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: database}
data: {{- (.Files.Glob "files/*").AsConfig | nindent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: database}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: database}
rules:
  - {apiGroups: [""], resources: [endpoints], verbs: [get, list, watch, create, patch]}
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: database}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: database}
subjects: [{kind: ServiceAccount, name: database, namespace: {{ .Release.Namespace }}}]
---
# It may read the addresses of the API servers.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: {{ .Release.Namespace }}-database}
rules: [{apiGroups: [""], resources: [endpoints], resourceNames: [kubernetes], verbs: [get]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: {{ .Release.Namespace }}-database}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-database}
subjects: [{kind: ServiceAccount, name: database, namespace: {{ .Release.Namespace }}}]

{{- if not .Values.database.storageClass }}
{{- $name := printf "%s-database" .Release.Namespace }}
apiVersion: v1
kind: PersistentVolume
metadata:
  name: {{ $name }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  storageClassName: {{ $name }}
  {{- if .Values.database.shared }}
  # An empty mount point lacks this subdirectory, so the pod waits there instead of starting an empty database.
  hostPath: {path: {{ printf "%s/notes" .Values.database.directory | quote }}, type: Directory}
  {{- else }}
  hostPath: {path: {{ quote .Values.database.directory }}, type: DirectoryOrCreate}
  # The volume stays on the machine that was the only one at the installation.
  {{- with dig "spec" "nodeAffinity" nil (lookup "v1" "PersistentVolume" "" $name) }}
  nodeAffinity: {{ toJson . }}
  {{- else }}
  {{- with (lookup "v1" "Node" "" "").items }}
  nodeAffinity:
    required:
      nodeSelectorTerms:
        - matchExpressions:
            - {key: kubernetes.io/hostname, operator: In, values: [{{ index (first .).metadata.labels "kubernetes.io/hostname" | quote }}]}
  {{- end }}
  {{- end }}
  {{- end }}
{{- end }}

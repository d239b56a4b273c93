{{- if dig "metadata" "annotations" "storage" "" (lookup "apps/v1" "StatefulSet" .Release.Namespace "database") }}
{{- $clear := printf "kubectl -n %s delete statefulset/database service/database" .Release.Namespace }}
{{- fail (printf "The database must be stopped once for this version, which keeps its volume and its notes. Run this, and update again: %s" $clear) }}
{{- end }}
{{- $secret := lookup "v1" "Secret" .Release.Namespace "database" }}
apiVersion: v1
kind: Secret
metadata:
  name: database
  annotations: {password-revision: {{ include "passwordRevision" . }}}
data:
  PGPASSWORD: {{ b64enc .Values.database.password | quote }}
  # The members' own password never changes, so that they can replicate while the other one does.
  members: {{ dig "data" "members" (randAlphaNum 32 | b64enc) $secret | quote }}
---
# It has no selector, because the primary enters its own address.
apiVersion: v1
kind: Service
metadata: {name: database}
spec:
  ports: [{port: 5432}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: database}
spec:
  # Unlike minAvailable, this lets the machine of a single member be drained.
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector: {matchLabels: {app: database}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: database}
spec:
  replicas: {{ .Values.databaseMembers }}
  serviceName: database
  # A standby is not ready without the primary, which may be any member.
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: database}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 2Gi}}
  template:
    metadata:
      labels: {app: database, cluster-name: database}
      annotations:
        password-revision: {{ include "passwordRevision" . }}
        files: {{ (.Files.Glob "files/*").AsConfig | sha256sum }}
    spec:
      serviceAccountName: database
      securityContext: {runAsUser: 999, runAsGroup: 999, fsGroup: 999, fsGroupChangePolicy: OnRootMismatch}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: database}}}
      volumes: [{name: run, emptyDir: {}}, {name: files, configMap: {name: database}}]
      containers:
        - name: postgres
          image: {{ .Values.images.database }}
          command: [sh, /etc/database/member.sh]
          env:
            - {name: PATRONI_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PATRONI_KUBERNETES_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: PATRONI_KUBERNETES_POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- range $server, $port := dict "POSTGRESQL" 5432 "RESTAPI" 8008 }}
            - {name: PATRONI_{{ $server }}_LISTEN, value: "$(PATRONI_KUBERNETES_POD_IP):{{ $port }}"}
            - {name: PATRONI_{{ $server }}_CONNECT_ADDRESS, value: "$(PATRONI_KUBERNETES_POD_IP):{{ $port }}"}
            {{- end }}
            {{- range list "SUPERUSER" "REPLICATION" "RESTAPI" }}
            - {name: PATRONI_{{ . }}_USERNAME, value: postgres}
            - {name: PATRONI_{{ . }}_PASSWORD, valueFrom: {secretKeyRef: {name: database, key: members}}}
            {{- end }}
            - {name: PATRONICTL_CONFIG_FILE, value: /etc/database/patroni.yaml}
            - {name: TMPDIR, value: /var/run/postgresql}
            - {name: WEB_PASSWORD, valueFrom: {secretKeyRef: {name: database, key: PGPASSWORD}}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: run, mountPath: /var/run/postgresql}
            - {name: files, mountPath: /etc/database}
          resources: {requests: {cpu: 400m, memory: 192Mi}}
          readinessProbe: {exec: {command: [test, -e, /var/run/postgresql/ready]}, periodSeconds: 2, timeoutSeconds: 5}

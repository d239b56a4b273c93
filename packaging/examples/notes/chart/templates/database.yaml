{{- $storage := omit .Values.database "password" | toJson }}
{{- $before := dig "metadata" "annotations" "storage" $storage (lookup "apps/v1" "StatefulSet" .Release.Namespace "database") }}
{{- if ne $storage $before }}
{{- $clear := printf "kubectl -n %[1]s delete --ignore-not-found statefulset/database pvc/data-database-0 pv/%[1]s-database" .Release.Namespace }}
{{- fail (printf "The database cannot move from %s. To give up its notes and start anew, first run: %s" $before $clear) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: database
  annotations: {password-revision: {{ include "passwordRevision" . }}}
data: {PGPASSWORD: {{ b64enc .Values.database.password | quote }}}
---
apiVersion: v1
kind: Service
metadata: {name: database}
spec:
  selector: {app: database}
  ports: [{port: 5432}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: database
  annotations: {storage: {{ quote $storage }}}
spec:
  serviceName: database
  selector: {matchLabels: {app: database}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        storageClassName: {{ .Values.database.storageClass | default (printf "%s-database" .Release.Namespace) | quote }}
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 1Gi}}
  template:
    metadata:
      labels: {app: database}
      annotations: {password-revision: {{ include "passwordRevision" . }}}
    spec:
      automountServiceAccountToken: false
      volumes: [{name: socket, emptyDir: {}}]
      initContainers:
        - name: directory
          image: {{ .Values.images.database }}
          command: [sh, -ec, "mkdir -p /data/postgres; chown 999:999 /data/postgres"]
          volumeMounts: [{name: data, mountPath: /data}]
      containers:
        - name: postgres
          image: {{ .Values.images.database }}
          securityContext: {runAsUser: 999, runAsGroup: 999}
          env: [{name: PGDATA, value: /data/postgres/15}]
          envFrom: [{secretRef: {name: database}}]
          # The image's own script would set the password only once.
          command:
            - sh
            - -ec
            - |
              if [ ! -e $PGDATA ]; then
                rm -rf $PGDATA.new
                initdb --auth-local=trust --auth-host=scram-sha-256 --encoding=UTF8 --no-locale $PGDATA.new
                echo 'host all all all scram-sha-256' >>$PGDATA.new/pg_hba.conf
                mv $PGDATA.new $PGDATA
              fi
              # A StatefulSet's pod never runs twice, so this is the lock of one that has ended.
              rm -f $PGDATA/postmaster.pid
              pg_ctl start --timeout=3600 --options="-h ''"
              psql --set=ON_ERROR_STOP=1 <<'END'
              \getenv password PGPASSWORD
              ALTER ROLE postgres PASSWORD :'password';
              CREATE TABLE IF NOT EXISTS notes (id bigserial PRIMARY KEY, note text NOT NULL);
              END
              pg_ctl stop
              exec postgres -h '*'
          volumeMounts: [{name: data, mountPath: /data}, {name: socket, mountPath: /var/run/postgresql}]
          resources: {requests: {cpu: 400m, memory: 128Mi}}
          # After SIGTERM, PostgreSQL would wait for the idle connections.
          lifecycle: {preStop: {exec: {command: [pg_ctl, stop, --mode=fast, --no-wait]}}}
          readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2}

# A plain PostgreSQL on the default class, which is restarted if it fails three probes.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  serviceName: db
  selector: {matchLabels: {app: db}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 10Gi}}}
  template:
    metadata: {labels: {app: db}}
    spec:
      securityContext: {runAsUser: 999, runAsGroup: 999}
      nodeSelector: {database: "yes"}
      tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      volumes: [{name: run, emptyDir: {}}]
      containers:
        - name: postgres
          image: registry.example/notes-database:15-1
          env: [{name: PGDATA, value: /data/pg}]
          command:
            - sh
            - -ec
            - |
              [ -e $PGDATA ] || { initdb --data-checksums -A trust; echo 'host all all all trust' >>$PGDATA/pg_hba.conf; }
              rm -f $PGDATA/postmaster.pid
              exec postgres -c listen_addresses='*'
          lifecycle: {preStop: {exec: {command: [pg_ctl, stop, -m, fast]}}}
          volumeMounts: [{name: data, mountPath: /data}, {name: run, mountPath: /var/run/postgresql}]
          readinessProbe: {tcpSocket: {port: 5432}, periodSeconds: 2}
          livenessProbe: {exec: {command: [pg_isready]}, initialDelaySeconds: 60, timeoutSeconds: 5}
---
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, selector: {app: db}, ports: [{port: 5432, nodePort: 30432}]}

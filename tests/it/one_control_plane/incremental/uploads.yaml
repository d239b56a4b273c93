# While /data/on exists, it writes files and then inserts their names into the database. Each file contains its name.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: uploads}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: uploads}
spec:
  selector: {matchLabels: {app: uploads}}
  template:
    metadata: {labels: {app: uploads}}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      nodeSelector: {kubernetes.io/hostname: n1}
      volumes: [{name: data, persistentVolumeClaim: {claimName: uploads}}]
      containers:
        - name: uploads
          image: registry.example/notes-database:15-1
          volumeMounts: [{name: data, mountPath: /data}]
          command:
            - sh
            - -c
            - |
              cd /data
              upload() {
                run=$(date +%s) count=0
                while [ -e on ]; do
                  count=$((count + 1))
                  echo "$run-$count" >"$run-$count" || return
                  echo "INSERT INTO uploads VALUES ('$run-$count');"
                  sleep 0.02
                done
              }
              while sleep 1; do
                [ ! -e on ] || upload | psql --quiet --host="$DB_SERVICE_HOST" --username=postgres
              done

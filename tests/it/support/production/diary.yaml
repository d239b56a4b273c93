# Its volume is on one machine. A test writes and reads the file /data/entries.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: diary}
spec:
  serviceName: diary
  selector: {matchLabels: {app: diary}}
  template:
    metadata: {labels: {app: diary}}
    spec:
      containers:
        - name: keeper
          image: lab.example/busybox:1
          command: [sh, -c, "trap 'exit 0' TERM; touch /data/entries; while sleep 1; do :; done"]
          volumeMounts: [{name: data, mountPath: /data}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}

# A hostPath volume that has no affinity and no backup.
apiVersion: v1
kind: PersistentVolume
metadata: {name: cache}
spec:
  storageClassName: other
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  claimRef: {namespace: default, name: cache}
  hostPath: {path: /opt/cache, type: DirectoryOrCreate}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: cache}
spec: {storageClassName: other, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: cache}
spec:
  selector: {matchLabels: {app: cache}}
  template:
    metadata:
      labels: {app: cache}
      annotations: {backup.velero.io/backup-volumes-excludes: data}
    spec:
      terminationGracePeriodSeconds: 1
      tolerations: [{operator: Exists}]
      nodeSelector: {kubernetes.io/hostname: n1}
      volumes: [{name: data, persistentVolumeClaim: {claimName: cache}}]
      containers: [{name: cache, image: BUSYBOX, command: [sleep, "99999"], volumeMounts: [{name: data, mountPath: /data}]}]

# As Rancher's provisioner makes it: the kubelet creates the directory if it is missing.
apiVersion: v1
kind: PersistentVolume
metadata: {name: files}
spec:
  storageClassName: other
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Mi}
  claimRef: {namespace: default, name: files}
  hostPath: {path: /opt/files, type: DirectoryOrCreate}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [w2]}]}]}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: files}
spec: {storageClassName: other, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: files}
spec:
  selector: {matchLabels: {app: files}}
  template:
    metadata:
      labels: {app: files}
      annotations:
        pre.hook.backup.velero.io/command: '["sh", "-c", "[ ! -e /data/broken ] && echo dumped >/data/dump"]'
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]
      containers: [{name: files, image: BUSYBOX, command: [sleep, "99999"], volumeMounts: [{name: data, mountPath: /data}]}]

# A claim on the control plane that asks for more than any disk has.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: huge}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Pi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: huge}
spec:
  terminationGracePeriodSeconds: 1
  tolerations: [{operator: Exists}]
  nodeSelector: {kubernetes.io/hostname: n1}
  volumes: [{name: data, persistentVolumeClaim: {claimName: huge}}]
  containers: [{name: huge, image: BUSYBOX, command: [sleep, "99999"], volumeMounts: [{name: data, mountPath: /data}]}]

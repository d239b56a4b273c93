# A well-behaved application: spread replicas, a readiness probe, a pause before it stops, and a budget.
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  replicas: 4
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      terminationGracePeriodSeconds: 6
      topologySpreadConstraints: [{maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: ScheduleAnyway, labelSelector: {matchLabels: {app: shop}}, matchLabelKeys: [pod-template-hash]}]
      containers:
        - name: web
          image: lab.example/busybox:1
          command: [sh, -c, 'hostname > /dev/shm/index.html; exec httpd -f -p 8000 -h /dev/shm']
          # Without a request, a pod gets no CPU for seconds while the machine is busy.
          resources: {requests: {cpu: 200m}}
          readinessProbe: {httpGet: {port: 8000}, periodSeconds: 3}
          lifecycle: {preStop: {sleep: {seconds: 4}}}
---
{apiVersion: v1, kind: Service, metadata: {name: shop}, spec: {type: NodePort, selector: {app: shop}, ports: [{port: 80, targetPort: 8000, nodePort: 30080}]}}
---
{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: shop}, spec: {maxUnavailable: 1, selector: {matchLabels: {app: shop}}}}
---
# Every host mounts this path, so the volume moves with its data. As with NFS, nothing attaches it or keeps a second writer out.
apiVersion: v1
kind: PersistentVolume
metadata: {name: ledger}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: shared
  hostPath: {path: /media/storage/ledger, type: DirectoryOrCreate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: ledger}
spec:
  serviceName: ledger
  selector: {matchLabels: {app: ledger}}
  template:
    metadata: {labels: {app: ledger}}
    spec:
      containers:
        - name: writer
          image: lab.example/busybox:1
          env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          resources: {requests: {cpu: 100m}}
          volumeMounts: [{name: data, mountPath: /data}]
          command:
            - sh
            - -c
            - |
              trap 'exit 0' TERM
              read started idle </proc/uptime
              while true; do
                echo "$NODE $started" >>/data/entries
                usleep 100000
              done
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: shared, resources: {requests: {storage: 1Gi}}}

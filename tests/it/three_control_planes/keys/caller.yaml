# Pods that call the API with their service account. kubectl reads the CA once, as programs that use client-go do.
apiVersion: v1
kind: ServiceAccount
metadata: {name: caller, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: caller}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: [{kind: ServiceAccount, name: caller, namespace: kube-system}]
---
apiVersion: v1
kind: Secret
metadata: {name: caller, namespace: kube-system, annotations: {kubernetes.io/service-account.name: caller}}
type: kubernetes.io/service-account-token
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: caller, namespace: kube-system}
spec: {minAvailable: 1, selector: {matchLabels: {app: caller}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: caller, namespace: kube-system}
spec:
  replicas: 2
  selector: {matchLabels: {app: caller}}
  template:
    metadata: {labels: {app: caller}}
    spec:
      serviceAccountName: caller
      nodeSelector: {tier: app}
      volumes:
        - {name: kubectl, hostPath: {path: /usr/local/bin/kubectl}}
        - {name: log, hostPath: {path: /var/log/caller, type: DirectoryOrCreate}}
      containers:
        - name: proxy
          # Of the lab's images, only this one has both a shell and libc.
          image: COREDNS_IMAGE
          volumeMounts: [{name: kubectl, mountPath: /kubectl}, {name: log, mountPath: /log}]
          command: [sh, -c, "trap 'sleep 3; exit' TERM; /kubectl proxy 2>>/log/errors & wait"]
        - name: caller
          image: lab.example/busybox:1
          volumeMounts: [{name: log, mountPath: /log}]
          readinessProbe: {exec: {command: [test, -e, /dev/shm/ready]}, periodSeconds: 3, timeoutSeconds: 10}
          command:
            - sh
            - -c
            - |
              trap exit TERM
              call() { timeout 10 wget -qO /dev/null http://127.0.0.1:8001/api/v1/namespaces/default 2>&1; }
              until call; do sleep 1; done
              touch /dev/shm/ready
              while sleep 0.5; do
                if said=$(call); then echo ok; else echo "failed at $(date +%T): $said"; fi >>/log/calls
              done

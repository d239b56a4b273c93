# Stands in for an aggregated API server. A scheduler without CA files authenticates its clients as those do: with the same library,
# from the ConfigMap extension-apiserver-authentication. Its lease has no namespace, so it schedules nothing.
apiVersion: v1
kind: ServiceAccount
metadata: {name: delegate, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: delegate}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: delegate, namespace: kube-system}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: delegate, namespace: kube-system}
spec:
  selector: {matchLabels: {app: delegate}}
  template:
    metadata: {labels: {app: delegate}}
    spec:
      serviceAccountName: delegate
      nodeSelector: {kubernetes.io/hostname: n1}
      tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}]
      containers:
        - name: server
          image: SCHEDULER_IMAGE
          command: [kube-scheduler, --leader-elect-resource-namespace=none]
          readinessProbe: {httpGet: {path: /healthz, port: 10259, scheme: HTTPS}, periodSeconds: 2}

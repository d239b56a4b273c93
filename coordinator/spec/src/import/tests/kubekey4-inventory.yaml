apiVersion: kubekey.kubesphere.io/v1
kind: Inventory
metadata: {name: default}
spec:
  hosts:
    zeta:
      connector: {type: ssh, host: 203.0.113.1, password: SECRET-1}
      internal_ipv4: 10.4.0.1
    alpha:
      connector: {host: 10.4.0.2}
      kubernetes:
        custom_labels: {disk: ssd}
        custom_taints: ["db=true:NoSchedule"]
  groups:
    k8s_cluster: {groups: [kube_control_plane, kube_worker]}
    kube_control_plane: {hosts: [zeta]}
    kube_worker: {groups: [databases]}
    databases: {hosts: [alpha], vars: {swap: true}}
    etcd: {hosts: [zeta]}

# A cluster that survives the loss of any one of its three machines, and needs no separate load balancer.
# "man quorate-cluster-file" describes every field. Once the machines have enrolled, run these commands beside this file:
#   curl -fLo cni.yaml https://github.com/flannel-io/flannel/releases/latest/download/kube-flannel.yml
#   quorate artifacts pull -f kubeadm.yaml
#   quorate apply -f kubeadm.yaml
name: prod
distribution: kubeadm
version: v1.37.4
# The address of the Kubernetes API. HAProxy needs its own port, because the API servers use 6443 on the same machines.
endpoint: 10.0.0.100:8443

loadBalancer:
  mode: managed
  # An unused address in the nodes' subnet, which keepalived moves between the load balancers. Most clouds do not support this.
  virtualIP: 10.0.0.100
  # Each node reaches the API servers through its own proxy.
  nodeLocal: true
  # Services of type LoadBalancer get their ports here.
  services: true
  # A further port, which leads to a node port of the workers.
  frontends:
    - {name: mqtt, port: 8883, backendPort: 30883, to: workers}

nodes:
  - {name: n1, address: 10.0.0.11, roles: [control-plane, worker, load-balancer], zone: a}
  - {name: n2, address: 10.0.0.12, roles: [control-plane, worker, load-balancer], zone: b}
  - {name: n3, address: 10.0.0.13, roles: [control-plane, worker, load-balancer], zone: c}
  # To add a worker, list it and apply the file again:
  # - {name: w1, address: 10.0.0.21, roles: [worker], zone: a, labels: {disk: ssd}, taints: ["dedicated=batch:NoSchedule"]}

kubernetes:
  podSubnet: 10.244.0.0/16
  serviceSubnet: 10.96.0.0/12
  # Merged over quorate's default document of the same kind.
  config: |
    apiVersion: kubelet.config.k8s.io/v1beta1
    kind: KubeletConfiguration
    serializeImagePulls: false
    maxParallelImagePulls: 4
  # The first add-on is the pod network, which has to use the podSubnet above. Paths are relative to this file.
  addons:
    - cni.yaml

# Three control planes in three zones and two workers, behind a load balancer that quorate manages.
# quorate plan -f kubeadm.yaml; every field: man quorate-cluster-file
name: prod
distribution: kubeadm
version: v1.33.13
# Under this name and port the API is reached, for as long as the cluster lives. In DNS it has to lead to lb1.
endpoint: k8s.example.org:6443

loadBalancer:
  mode: managed
  # Web traffic to an ingress controller on the workers.
  frontends:
    - {name: https, port: 443, backendPort: 30443, to: workers}

# With roles: [control-plane, worker], a control plane runs workloads too.
nodes:
  - {name: lb1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: cp1, address: 10.0.1.1, roles: [control-plane], zone: a}
  - {name: cp2, address: 10.0.2.1, roles: [control-plane], zone: b}
  - {name: cp3, address: 10.0.3.1, roles: [control-plane], zone: c}
  - {name: w1, address: 10.0.1.11, roles: [worker], zone: a, labels: {disk: ssd}}
  - name: w2
    address: 10.0.2.11
    roles: [worker]
    zone: b
    taints:
      - dedicated=batch:NoSchedule

kubernetes:
  podSubnet: 10.244.0.0/16
  serviceSubnet: 10.96.0.0/12
  # Laid over quorate's own documents, kind by kind.
  config: |
    apiVersion: kubelet.config.k8s.io/v1beta1
    kind: KubeletConfiguration
    serializeImagePulls: false
    maxParallelImagePulls: 4
  # A network add-on at least, for the podSubnet above. Paths are relative to this file. Flannel, for one:
  # curl -Lo cni.yaml https://github.com/flannel-io/flannel/releases/latest/download/kube-flannel.yml
  addons:
    - cni.yaml

# Where packages come from that were not added as artifacts; what is not there, from the machines' own apt sources.
# Leave install out where there is no network. The key: curl -O https://pkgs.k8s.io/core:/stable:/v1.33/deb/Release.key
install:
  apt:
    uri: https://pkgs.k8s.io/core:/stable:/v1.33/deb/
    suite: /
    key: Release.key

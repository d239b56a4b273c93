# Three control planes in three zones and two workers, behind a load balancer that quorate manages.
# Preview it with "quorate plan -f kubeadm.yaml". "man quorate-cluster-file" describes every field.
name: prod
distribution: kubeadm
version: v1.33.13
# The address of the Kubernetes API. The name must resolve to lb1.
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
  # Merged over quorate's default document of the same kind.
  config: |
    apiVersion: kubelet.config.k8s.io/v1beta1
    kind: KubeletConfiguration
    serializeImagePulls: false
    maxParallelImagePulls: 4
  # Include a network add-on for the podSubnet above. Paths are relative to this file. For example, to use Flannel:
  # curl -Lo cni.yaml https://github.com/flannel-io/flannel/releases/latest/download/kube-flannel.yml
  addons:
    - cni.yaml

# Packages that were not added as artifacts come from this source, then from the machines' own. Omit install in an air gap.
# Set uri to the Kubernetes 1.33 apt repository or your mirror of it, and download Release.key from there. For its address,
# see https://kubernetes.io/docs/setup/production-environment/tools/kubeadm/install-kubeadm/
install:
  apt:
    uri: https://apt.example.org/kubernetes/v1.33/deb/
    suite: /
    key: Release.key

apiVersion: kubekey.kubesphere.io/v1
kind: Config
spec:
  kubernetes:
    cluster_name: prod
    kube_version: v1.33.4
    apiserver:
      extra_args: {audit-log-maxage: 7}
    kubelet: {max_pods: 200}
    control_plane_endpoint:
      host: api.example.com
      type: kube-vip
      kube_vip: {address: 10.4.0.100}
  cri: {container_manager: containerd}
  cni: {type: cilium, pod_cidr: 10.233.64.0/18}
  image_registry:
    auth: {password: SECRET-2}

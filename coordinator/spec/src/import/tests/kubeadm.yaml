apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
bootstrapTokens:
  - token: SECRET-0.0123456789abcdef
certificateKey: SECRET-1
localAPIEndpoint: {advertiseAddress: 10.0.0.11, bindPort: 6443}
nodeRegistration:
  name: cp1
  criSocket: unix:///var/run/containerd/containerd.sock
  taints: []
  kubeletExtraArgs:
    - {name: node-ip, value: 10.0.0.11}
    - {name: v, value: "2"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: prod
kubernetesVersion: v1.33.4
controlPlaneEndpoint: api.example.com:6443
networking: {podSubnet: 10.32.0.0/16, serviceSubnet: 10.96.0.0/12}
apiServer:
  certSANs: [k8s.example.com]
  extraArgs:
    - {name: service-account-max-token-expiration, value: 24h}
  extraEnvs:
    - {name: AWS_SECRET_ACCESS_KEY, value: /SECRET-2/x}
etcd:
  external:
    endpoints: ["https://10.0.0.21:2379"]
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
maxPods: 150
---

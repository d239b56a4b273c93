apiVersion: kubekey.kubesphere.io/v1alpha2
kind: Cluster
metadata:
  name: sample
spec:
  hosts:
  - {name: master1, address: 203.0.113.1, internalAddress: 192.168.0.2, user: ubuntu, password: "SECRET-1"}
  - {name: master2, address: 203.0.113.2, internalAddress: "192.168.0.3,2001:db8::3", user: ubuntu, password: SECRET-2}
  - {name: master3, address: 192.168.0.4, port: 2222, privateKey: SECRET-3}
  - {name: Node9, address: 192.168.0.5, labels: {disk: ssd, rack: 7}}
  - {name: node10, address: 192.168.0.6}
  - {name: harbor, address: 192.168.0.7}
  roleGroups:
    etcd:
    - master[1:3]
    control-plane:
    - master[1:3]
    worker:
    - node[9:10]
    registry:
    - harbor
  controlPlaneEndpoint:
    internalLoadbalancer: haproxy
    domain: lb.kubesphere.local
    address: ""
    port: 6443
  kubernetes:
    version: v1.33.4
    clusterName: corp.local
    containerManager: containerd
    maxPods: 200
    proxyMode: ipvs
    apiserverArgs:
    - audit-log-maxage=7
    - oidc-client-secret=SECRET-4
  network:
    plugin: calico
    kubePodsCIDR: 10.233.64.0/18
    kubeServiceCIDR: 10.233.0.0/18
    multusCNI:
      enabled: true
  registry:
    registryMirrors: ["https://mirror.example.com", "https://me:SECRET-5@other.example.com"]
    insecureRegistries: []
    auths:
      harbor.example.com: {username: admin, password: SECRET-6}
  addons: []
---
apiVersion: installer.kubesphere.io/v1alpha1
kind: ClusterConfiguration
spec:
  authentication: {jwtSecret: SECRET-7}

apiVersion: cluster.kurl.sh/v1beta1
kind: Installer
metadata:
  name: my-app
spec:
  kubernetes:
    version: 1.31.4
    HACluster: true
    loadBalancerAddress: 10.0.0.100:6443
    serviceCIDR: 10.96.0.0
    serviceCidrRange: "/22"
  flannel: {version: 0.26.x, podCIDR: 10.32.0.0/20}
  ekco: {version: latest, enableInternalLoadBalancer: true}
  kurl: {proxyAddress: "http://me:SECRET-1@proxy.example.com:3128", additionalNoProxyAddresses: [.example.com]}
  kotsadm: {version: latest}

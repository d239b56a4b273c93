all:
  hosts:
    node1: {ansible_host: 203.0.113.1, ip: 10.3.0.1, ansible_become_pass: SECRET-1 x}
    node2: {ansible_host: 10.3.0.2, node_labels: {disk: ssd}}
    etcd[01:03]: {ansible_user: root}
  vars:
    ansible_password: SECRET-2
    kube_version: 1.33.4
    loadbalancer_apiserver: {address: 10.3.0.100, port: 8383}
  children:
    kube_control_plane:
      hosts:
        node1:
    etcd:
      children:
        stores:
          hosts:
            etcd[01:03]:
    kube_node:
      hosts:
        node1:
        node2:
    calico_rr:
      hosts: {}

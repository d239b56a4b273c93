# Five etcd members in three zones, behind a load balancer that quorate manages.
# Preview it with "quorate plan -f etcd.yaml". "man quorate-cluster-file" describes every field.
name: registry
distribution: etcd
# The address that clients use. It is added to every member's certificate.
endpoint: 10.0.0.10:2379
certificateNames:
  - etcd.example.org

loadBalancer:
  mode: managed

nodes:
  - {name: lb1, address: 10.0.0.10, roles: [load-balancer]}
  - {name: etcd1, address: 10.0.1.1, roles: [etcd], zone: a}
  - {name: etcd2, address: 10.0.2.1, roles: [etcd], zone: b}
  - {name: etcd3, address: 10.0.3.1, roles: [etcd], zone: c}
  - {name: etcd4, address: 10.0.1.2, roles: [etcd], zone: a}
  - {name: etcd5, address: 10.0.2.2, roles: [etcd], zone: b}

# Packages that were not added as artifacts come from the machines' own apt sources. Omit this in an air gap.
install:
  hostSources: true

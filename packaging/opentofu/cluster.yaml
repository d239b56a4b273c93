# The cluster file of both examples.
name: prod
distribution: kubeadm
version: v1.36.3
# The module overrides `endpoint` and `nodes`. They are here for `quorate artifacts pull`.
endpoint: api.example.com
nodes:
  - {name: example, roles: [control-plane, worker]}
loadBalancer:
  mode: external
  nodeLocal: true
  # Both load balancers notice a failed health check within 10 seconds, and may take minutes to use a new machine.
  shutdownDelay: 20s
  proveWithin: 5m
kubernetes:
  addons:
    - name: flannel
      url: https://raw.githubusercontent.com/flannel-io/flannel/v0.28.9/Documentation/kube-flannel.yml
      sha256: e875824be2f552b45711dbda91af81b17eb961d00025d914d9fef18fad8f09c0
deadNodes:
  policy: fence
storage:
  local: {}
security:
  profile: default
  podSecurity: baseline

# The installer adds the customer's machines and the endpoint.
version: v1.37.4
ingress: traefik
kubernetes:
  addons:
    - name: flannel
      url: https://raw.githubusercontent.com/flannel-io/flannel/v0.28.9/Documentation/kube-flannel.yml
      sha256: e875824be2f552b45711dbda91af81b17eb961d00025d914d9fef18fad8f09c0

# Stands in for the node controller and the node lifecycle controller of k8s.io/cloud-provider. The machine lab://ID exists while the
# control plane has the file /root/cloud/ID, which holds its zone. The pod borrows the host's kubectl and credentials.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cloud-controller, namespace: kube-system}
spec:
  selector: {matchLabels: {app: cloud-controller}}
  template:
    metadata: {labels: {app: cloud-controller}}
    spec:
      hostNetwork: true
      nodeSelector: {node-role.kubernetes.io/control-plane: ""}
      tolerations: [{operator: Exists}]
      volumes: [{name: host, hostPath: {path: /}}]
      containers:
        - name: controller
          image: lab.example/busybox:1
          volumeMounts: [{name: host, mountPath: /host}]
          command:
            - sh
            - -c
            - |
              k() { chroot /host /usr/bin/env kubectl --kubeconfig /etc/kubernetes/admin.conf "$@"; }
              taint=node.cloudprovider.kubernetes.io/uninitialized
              columns='A:.metadata.name,B:.spec.providerID,C:.status.conditions[?(@.type=="Ready")].status'
              columns=$columns',D:.metadata.annotations.alpha\.kubernetes\.io/provided-node-ip,E:.spec.taints[*].key'
              while sleep 2; do
                k get nodes --no-headers -o "custom-columns=$columns" | while read -r name id ready ip taints; do
                  [ "$id" != '<none>' ] || id=lab://$name
                  if ! zone=$(cat "/host/root/cloud/${id#lab://}"); then
                    [ "$ready" = True ] || k delete node "$name"
                  elif echo "$taints" | grep -q $taint; then
                    k patch node "$name" -p "spec: {providerID: '$id'}" &&
                      k label --overwrite node "$name" "failure-domain.beta.kubernetes.io/zone=$zone" "topology.kubernetes.io/zone=$zone" &&
                      k taint node "$name" $taint- &&
                      k patch node "$name" --subresource status --type merge -p "status: {addresses: [{type: InternalIP, address: $ip},
                        {type: InternalDNS, address: $name.cloud.internal}, {type: Hostname, address: $name}]}"
                  fi
                done
              done

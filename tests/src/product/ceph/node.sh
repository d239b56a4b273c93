#!/bin/sh
# Creates Ceph's daemons, provisions volumes, and is the kubelet's FlexVolume driver for them.
set -eu
export KUBECONFIG=/etc/kubernetes/admin.conf

fuse() {
    [ -e /dev/fuse ] || mknod /dev/fuse c 10 229
    # Its own unit keeps the client alive while the kubelet is stopped, as the kernel's client would be.
    systemd-run --quiet --collect ceph-fuse -f -r "$1" "$2"
    timeout 60 sh -c "until mountpoint -q '$2'; do sleep 0.1; done"
}

volume() {
    cat <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: "pvc-$3", annotations: {pv.kubernetes.io/provisioned-by: lab.example/cephfs}}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  storageClassName: ceph
  persistentVolumeReclaimPolicy: Retain
  claimRef: {namespace: "$1", name: "$2", uid: "$3"}
  flexVolume: {driver: lab.example/cephfs}
END
}

case $1 in
create-monitor)
    fsid=$2 name=$3
    shift 3
    monmaptool --create --fsid "$fsid" /tmp/monmap
    for member; do monmaptool --addv "${member%=*}" "[v2:${member#*=}:3300,v1:${member#*=}:6789]" /tmp/monmap; done
    ceph-mon --mkfs -i "$name" --monmap /tmp/monmap
    ;;
create-osd)
    uuid=$(cat /proc/sys/kernel/random/uuid)
    id=$(ceph osd new "$uuid")
    mkdir -p "/var/lib/ceph/osd/ceph-$id"
    ceph-osd --mkfs -i "$id" --osd-uuid "$uuid" >&2
    echo "$id"
    ;;
provision)
    mkdir -p /mnt/ceph
    until fuse / /mnt/ceph; do :; done
    while sleep 2; do
        kubectl get pvc -A -o jsonpath='{range .items[?(@.status.phase=="Pending")]}{.spec.storageClassName} {.metadata.namespace} {.metadata.name} {.metadata.uid}{"\n"}{end}' |
            while read -r class namespace name uid; do
                [ "$class" = ceph ] || continue
                mkdir -p "/mnt/ceph/pvc-$uid"
                volume "$namespace" "$name" "$uid" | kubectl apply -f - || true
            done
        kubectl get pv -o jsonpath='{range .items[?(@.status.phase=="Released")]}{.spec.persistentVolumeReclaimPolicy} {.metadata.name}{"\n"}{end}' |
            while read -r policy name; do
                [ "$policy" = Delete ] || continue
                rm -rf "/mnt/ceph/${name:?}" && kubectl delete pv "$name"
            done
    done
    ;;
init)
    echo '{"status": "Success", "capabilities": {"attach": false, "fsGroup": false}}'
    ;;
mount)
    mkdir -p "$2"
    ceph tell mds.lab:0 client evict "client_metadata.root=/${2##*/}" >/dev/null 2>&1
    fuse "/${2##*/}" "$2" >/dev/null 2>&1
    echo '{"status": "Success"}'
    ;;
unmount)
    umount --lazy --no-canonicalize "$2" >/dev/null 2>&1 || true
    echo '{"status": "Success"}'
    ;;
*)
    echo '{"status": "Not supported"}'
    exit 1
    ;;
esac

#!/bin/bash
# Follows the manual's tutorials on VMs, for workflows/tutorials.yaml. Run it as root, and only on a machine that is deleted afterwards.
#
#   .github/tutorials.sh build            build the packages as docs/install.md says
#   .github/tutorials.sh prepare SYSTEM   set up libvirt and a network share, and download the image of a system such as ubuntu-24.04
#   .github/tutorials.sh quick-start | quick-start-with-upgrade | ship-an-application
#   .github/tutorials.sh logs             write each VM's console and journal to target/logs
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."

work=${QUORATE_TUTORIALS:-/var/lib/libvirt/images/tutorials}
# The last number of each machine's address in 10.0.0.0/24, as the pages have it.
declare -A numbers=([vendor]=10 [n1]=11 [n2]=12 [n3]=13 [customer]=11 [replacement]=12)
# The page that is being followed, and how many of its blocks have been typed.
page=
typed=0

fail() {
    printf '::error::%s\n' "$*" >&2
    exit 1
}

address() { echo "10.0.0.${numbers[$1]}"; }

# Runs a command on a machine, without a terminal.
on() { ssh -F "$work/ssh_config" "$(address "$1")" "$2"; }

# Repeats a command until it succeeds, for about five minutes.
eventually() {
    local _
    for _ in {1..60}; do
        if "$@"; then return; fi
        sleep 5
    done
    fail "this never succeeded: $*"
}

# Prints a block of commands from the section whose heading begins with the text. The first block has the number 1.
block() {
    awk -v heading="## $1" -v wanted="${2:-1}" '
        /^```/ { is_code = !is_code; is_shell = ($0 == "```sh"); if (is_here && is_shell) count++; next }
        !is_code && /^## / { is_here = (index($0, heading) == 1) }
        is_here && is_shell && count == wanted' "$page" | grep . || fail "$page has no such block under \"$1\""
}

# Types a command into a terminal, and answers yes if it asks. $work/printed has its output afterwards.
type_in() {
    local machine=$1 directory=$2 command=$3 status=0
    printf '\n%s# %s\n' "$machine" "$command"
    timeout 40m ssh -F "$work/ssh_config" -tt "$(address "$machine")" "export TERM=dumb NO_COLOR=1; cd $directory && $command" <<<y |
        stdbuf --output=L tr -d '\r' | tee "$work/printed" || status=$?
    if [ "$status" = 3 ] && [[ $(<"$work/printed") == *" passed, "+([0-9])" with warnings" ]]; then
        echo "::warning::$command has ended with warnings"
    elif [ "$status" != 0 ]; then
        fail "on $machine, this has ended with $status: $command"
    fi
}

# Types a block of the page. The arguments are the machine, the directory, the section's number and optionally the block's.
follow() {
    local text commands command
    text=$(block "$3. " "${4:-1}")
    mapfile -t commands <<<"$text"
    for command in "${commands[@]}"; do type_in "$1" "$2" "$command"; done
    typed=$((typed + 1))
}

# A block that is added to a page must not go untested.
ensure_all_typed() {
    [ "$typed" = "$(grep --count '^```sh$' "$page")" ] || fail "$page has a block of commands that $0 does not type"
}

build() {
    local commands
    page=docs/install.md
    commands=$(block "From the source")
    bash -exc "$commands"
}

image_url() {
    case $1 in
    ubuntu-*) echo "https://cloud-images.ubuntu.com/releases/${1#ubuntu-}/release/$1-server-cloudimg-amd64.img" ;;
    debian-13) echo https://cloud.debian.org/images/cloud/trixie/latest/debian-13-generic-amd64.qcow2 ;;
    *) fail "no image is known for $1" ;;
    esac
}

create_network() {
    local number hosts=
    for number in 10 11 12 13; do hosts+="<host mac='52:54:00:00:00:$number' ip='10.0.0.$number'/>"; done
    cat >"$work/network.xml" <<END
<network>
  <name>tutorials</name>
  <forward mode='nat'/>
  <ip address='10.0.0.1' netmask='255.255.255.0'><dhcp><range start='10.0.0.200' end='10.0.0.210'/>$hosts</dhcp></ip>
</network>
END
    virsh net-create "$work/network.xml"
}

create_login() {
    ssh-keygen -q -t ed25519 -N '' -f "$work/key"
    cat >"$work/ssh_config" <<END
User root
IdentityFile $work/key
BatchMode yes
ConnectTimeout 5
ServerAliveInterval 30
ServerAliveCountMax 10
StrictHostKeyChecking accept-new
UserKnownHostsFile $work/known_hosts
LogLevel ERROR
END
}

prepare() {
    local url
    url=$(image_url "$1")
    [ -e /dev/kvm ] || fail "this runner has no /dev/kvm, so it cannot boot the tutorials' VMs"
    apt-get update
    apt-get install --yes qemu-system-x86 qemu-utils libvirt-daemon-system dnsmasq-base virtinst cloud-image-utils nfs-kernel-server
    mkdir -p "$work/share"
    curl --fail --silent --show-error --location --retry 3 --output "$work/base.qcow2" "$url"
    create_network
    create_login
    exportfs -o rw,no_root_squash,no_subtree_check "10.0.0.0/24:$work/share"
}

# Each machine has the size that docs/ship-an-application.md asks for.
boot() {
    local machine
    for machine; do
        printf '#cloud-config\nhostname: %s\ndisable_root: false\nssh_authorized_keys: ["%s"]\n' "$machine" "$(<"$work/key.pub")" >"$work/$machine.yaml"
        cloud-localds "$work/$machine.seed" "$work/$machine.yaml"
        qemu-img create -q -f qcow2 -F qcow2 -b "$work/base.qcow2" "$work/$machine.qcow2" 30G
        virt-install --name "$machine" --vcpus 2 --memory 2048 --osinfo linux2022 --import --noautoconsole \
            --disk "$work/$machine.qcow2,format=qcow2,bus=virtio" --disk "$work/$machine.seed,format=raw,bus=virtio,readonly=on" \
            --network "network=tutorials,model=virtio,mac=52:54:00:00:00:${numbers[$machine]}" \
            --graphics vnc --serial "file,path=$work/$machine.console"
    done
    for machine; do eventually on "$machine" 'test -e /var/lib/cloud/instance/boot-finished'; done
}

copy_packages() { scp -F "$work/ssh_config" target/deb/quorate-*.deb "$(address "$1"):"; }

# Copies files from a directory of one machine to root's home directory on another.
copy() { on "$1" "tar -C $2 -cf - $4" | on "$3" 'tar -xf -'; }

are_all_connected() { [ "$(on n1 'quorate node list' | grep --count --word-regexp connected)" = 3 ]; }

enroll() {
    local line machine
    follow n1 /root 2
    line=$(grep --after-context=2 '^Paste ' "$work/printed" | tail -1) || fail "no line to paste was printed"
    for machine in n1 n2 n3; do type_in "$machine" /root "$line"; done
    eventually are_all_connected
}

set_version() { on n1 "sed -i 's/^version: .*/version: $1/' cluster.yaml"; }

# The argument is how many minor releases before the newest one the cluster begins, which is 0 or 1.
quick_start() {
    local newest minor kubelets
    page=docs/quick-start.md
    boot n1 n2 n3
    copy_packages n1
    follow n1 /root 1
    enroll
    follow n1 /root 3
    newest=$(on n1 'cat cluster.yaml' | sed -n 's/^version: //p')
    minor=$(cut -d. -f2 <<<"$newest")
    [ "$1" = 0 ] || set_version "v1.$((minor - $1)).0"
    follow n1 /root 4
    follow n1 /root 5
    set_version "$newest"
    follow n1 /root 6
    ensure_all_typed
    kubelets=$(on n1 "kubectl get nodes --output 'jsonpath={.items[*].status.nodeInfo.kubeletVersion}'")
    [ "$kubelets" = "$newest $newest $newest" ] || fail "the nodes run $kubelets, and not $newest"
    type_in n1 /root 'quorate check'
}

# The machine has the network share, and no internet access.
boot_at_customer() {
    boot "$1"
    type_in "$1" /root 'apt-get update && apt install --yes nfs-common curl'
    on "$1" "mkdir /mnt/backups && mount -t nfs 10.0.0.1:$work/share /mnt/backups"
    iptables --insert FORWARD --source "$(address "$1")" ! --destination 10.0.0.0/24 --jump REJECT
}

ship_an_application() {
    page=docs/ship-an-application.md
    boot vendor
    type_in vendor /root 'apt-get update && apt install --yes docker.io docker-buildx'
    copy_packages vendor
    follow vendor /root 1
    follow vendor /root/notes 2

    boot_at_customer customer
    copy vendor /root/notes customer 'notes-1.0.0.run acme.licence'
    follow customer /root 3

    follow vendor /root/notes 4
    copy vendor /root/notes customer notes-1.1.0.run
    follow customer /root 5
    follow customer /root 6
    follow customer /root 6 2

    copy customer /root vendor backup-key.txt
    virsh destroy customer
    boot_at_customer replacement
    copy vendor /root replacement backup-key.txt
    copy vendor /root/notes replacement notes-1.1.0.run
    follow replacement /root 7
    ensure_all_typed
    grep --quiet '<p>Hello</p>' "$work/printed" || fail "the restored page lacks the note"
    grep --quiet 'Notes 1.1.0 .* licensed to ACME' "$work/printed" || fail "the restored page lacks the version or the licence"
}

logs() {
    local machine
    mkdir -p target/logs
    for machine in $(virsh list --name); do
        install --mode=644 "$work/$machine.console" target/logs/
        on "$machine" 'journalctl --no-pager' >"target/logs/$machine.journal" || echo "$machine does not answer"
    done
}

case ${1:-} in
build | logs) "$1" ;;
prepare) prepare "${2:?name a system, such as ubuntu-24.04}" ;;
quick-start) quick_start 0 ;;
quick-start-with-upgrade) quick_start 1 ;;
ship-an-application) ship_an_application ;;
*) fail "unknown command; the first lines of $0 list them" ;;
esac

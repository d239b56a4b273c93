#!/bin/bash
# Validates the examples, and checks the order of the module's calls. The argument is a directory with bin/tofu and plugins.
set -euo pipefail
# A cloud's provider must reach nothing, so all of this runs in a network namespace without an interface.
[ "${2:-}" = isolated ] || exec unshare --net bash "$0" "$1" isolated

here=$(dirname "$(realpath "$0")")
work=$(mktemp -d -t "open tofu's.XXXXXX")
trap 'rm -rf "$work"' EXIT
cp -r "$here/../../packaging/opentofu/." "$here/main.tf" "$work"
cd "$work"
mkdir bin agents members tokens
touch busy tofurc
for program in quorate cloud; do install "$here/stand-in.sh" "bin/$program"; done
export PATH=$work/bin:$1/bin:$PATH TF_CLI_CONFIG_FILE=$work/tofurc TF_VAR_enroll_seconds=1

tofu fmt -check -recursive
for folder in google aws .; do
    tofu -chdir=$folder init -plugin-dir="$1/plugins" >/dev/null
    tofu -chdir=$folder validate -no-color
done

# Takes a title, a text that OpenTofu has to print, the kinds of call in their order, and the arguments.
expect() {
    : >calls
    tofu "${@:4}" -auto-approve -no-color >printed 2>&1 || true
    calls=$(cut -d ' ' -f 1 calls | uniq | xargs)
    echo "$1: $calls"
    [[ $(tr -s '\n ' ' ' <printed) = *"$2"* && $calls = "$3" ]] && return
    cat printed calls
    echo "expected \"$2\", and the calls: $3"
    exit 1
}
replace() { echo "-replace=module.cluster.terraform_data.token[\"$1\"]"; }

FAIL=apply expect "a failed apply" "command 'apply'" "token create attach" apply
expect "its retry" complete! apply apply
expect "no change" "No changes" "" apply
expect "growth" complete! "token create attach apply" apply -var control_planes=3
export TF_VAR_control_planes=3
expect "a new image" "still a node of prod" "" apply -var image=new
expect "its retry" "still a node of prod" "" apply -var image=new
expect "a new token for a node" "still a node of prod" "" apply "$(replace w1)"
expect "a swap" "Add nodes in one apply" "" apply -var control_planes=1 -var workers=3
expect "no control plane" "needs a node with the role" "" apply -var control_planes=0
expect "an unconfirmed destroy" QUORATE_DESTROY=prod "" destroy
expect "a targeted destroy" QUORATE_DESTROY=prod "" destroy '-target=terraform_data.machine["w1"]'
FAIL=status expect "no coordinator" Error "" apply -var workers=1
mkdir elsewhere && mv members elsewhere && mkdir members
expect "another coordinator" QUORATE_CONTEXT "" apply -var image=new
mv elsewhere/* .
EXPORT=cluster.yaml expect "another prod, fewer nodes" "has not created" "" apply -var workers=1
EXPORT=cluster.yaml expect "another prod, the same nodes" "has not created" "" apply
EXPORT=cluster.yaml QUORATE_DESTROY=prod expect "another prod, destroy" "has not created" "" destroy
NAMED=other QUORATE_DESTROY=prod expect "another cluster with these nodes" "and not of prod" "" destroy
printf '\357\273\277endpoint: old\r\n"name": prod\r"nodes":\n- old\n"security": {}\n---\n' >cluster.yaml
expect "the earlier values, in unusual YAML" complete! apply apply
diff <(sed '1,2d; /^  - {/d' applied) - <<<$'"name": prod\n"security": {}\n---'

export TF_VAR_control_planes=1
FAIL="remove n2" expect "a refused removal" Error remove apply
FAIL="remove n2" expect "its retry" Error "" apply
echo renewal >busy
expect "parallel removals on a busy cluster" complete! "watch remove detach destroy apply" apply -var workers=0
FAIL="create w1" expect "a machine that the cloud refuses" Error token apply -var workers=1
rm tokens/*
expect "its expired token" "has not enrolled" create apply -var workers=1
expect "a new token" complete! "destroy token create apply" apply -var workers=1 "$(replace w1)"
quorate node remove w1
expect "a replacement" complete! "destroy token create apply" apply -var workers=1 "$(replace w1)"
cp terraform.tfstate earlier
echo '{"resource": {"terraform_data": {"app": {"depends_on": ["module.cluster"], "lifecycle": {"create_before_destroy": true}}}}}' >app.tf.json
for calls in "create attach" ""; do
    expect "create_before_destroy" "infrastructure that prod needs" "$calls" apply -var workers=1 -var image=new
    if grep -E '^terraform_data.*Destroying' printed; then exit 1; fi
done
rm app.tf.json && mv earlier terraform.tfstate

export QUORATE_DESTROY=prod
COORDINATOR=n1 expect "a coordinator on a node" "runs a coordinator" "" destroy
FAIL=volume expect "destroy, with a quorate that has no volumes" complete! "forget detach destroy" destroy
rmdir agents members tokens .terraform/quorate

mkdir agents members tokens
echo 'storage: {local: {}}' >>cluster.yaml
sed -i '/^---$/d' cluster.yaml
export VOLUMES="a/one:bound:w1 a/two:bound:w2 a/held:held:n1 a/kept:retained:n1 a/stray:unclaimed:n1 a/gone:deleted:n1 other/own:bound:n1"
expect "a cluster with volumes" complete! "token create attach apply" apply
expect "a removal with a volume" "QUORATE_LOSE_VOLUMES='a/two' tofu apply" "" apply -var workers=1
QUORATE_LOSE_VOLUMES=a/one expect "another volume named" "QUORATE_LOSE_VOLUMES='a/one a/two' tofu apply" "" apply -var workers=1
QUORATE_LOSE_VOLUMES=a/two expect "its volume named" complete! "remove destroy apply" apply -var workers=1
expect "a replacement with a volume" "still a node of prod" "" apply -var workers=1 "$(replace w1)"
sed -i 's|^  infrastructure = .*|&\n  lose_volumes   = ["a/one"]|' main.tf
expect "lose_volumes with the removal" "QUORATE_LOSE_VOLUMES='a/one' tofu apply" "" apply -var workers=0
expect "lose_volumes alone" complete! apply apply -var workers=1
expect "the removal after it" complete! "remove destroy apply" apply -var workers=0
VOLUMES=${VOLUMES/a\/two:bound:w2/a/two:bound:n1}
expect "a destroy with volumes" "QUORATE_LOSE_VOLUMES='a/held a/kept a/stray a/two' tofu destroy" "" destroy
export QUORATE_LOSE_VOLUMES="a/held a/kept a/stray a/two"
UNREADABLE=claims expect "unreadable claims" "a/two unknown' tofu destroy" "" destroy
FAIL=volume expect "no list of volumes" "cannot be listed" "" destroy
UNREADABLE=claims QUORATE_LOSE_VOLUMES+=" unknown" expect "every loss named" complete! "forget detach destroy" destroy
rmdir agents members tokens
unset VOLUMES QUORATE_LOSE_VOLUMES
sed -i /lose_volumes/d main.tf

unset QUORATE_DESTROY
export TF_VAR_workers=1
mkdir agents members tokens
cp "$here/infrastructure.tf" .
list() { sed -i "s/^  infrastructure = .*/  infrastructure = $1/" main.tf; }
refused() { expect "$1" "infrastructure that prod needs" "" apply "${@:2}"; }
# A disk does not depend on its machine, so the two go in any order.
succeeds() {
    : >calls
    tofu "${@:3}" -auto-approve -no-color >printed 2>&1 || { cat printed; exit 1; }
    deleted=$(sed -n 's/^delete //p' calls | sort | xargs)
    echo "$1: $deleted"
    [ "$deleted" = "$2" ] || { echo "expected the deletion of: $2"; exit 1; }
}

list "[terraform_data.backend, terraform_data.disk, terraform_data.balancer, terraform_data.firewall]"
mv cluster today
cp -r "$here/0.4.0" cluster
succeeds "the module of 0.4.0" "" apply
rm -r cluster && mv today cluster
cp terraform.tfstate earlier
for attempt in first second; do
    expect "today's module and new disks, $attempt attempt" "upgraded the module" "" apply -var disk_type=new
done
mv earlier terraform.tfstate
expect "today's module on its state" "0 changed, 0 destroyed" "" apply
refused "new disks" -var disk_type=new
refused "their retry" -var disk_type=new
expect "the change undone" "No changes" "" apply
TF_CLI_ARGS_state_pull=-unknown expect "a state that cannot be pulled" "fails here" "" apply
TF_CLI_ARGS_state_pull=-unknown refused "new disks in it" -var disk_type=new
refused "a new load balancer" -var balancer=new
refused "one disk" '-replace=terraform_data.disk["w1"]'
refused "one backend" '-replace=terraform_data.backend["n1"]'
tofu taint 'terraform_data.disk["n1"]' >/dev/null
refused "a tainted disk"
tofu untaint 'terraform_data.disk["n1"]' >/dev/null
refused "no disks" -var has_disks=false
refused "a new load balancer and another firewall" -var balancer=new -var firewalls=2
expect "new disks and a new image" "still a node of prod" "" apply -var disk_type=new -var image=new
refused "then only new disks" -var disk_type=new
mv members elsewhere && mkdir members
refused "new disks at another coordinator" -var disk_type=new
mv elsewhere/* .
export TF_VAR_disk_size=20 TF_VAR_firewalls=2
succeeds "larger disks and another firewall" "" apply
refused "that firewall" '-replace=terraform_data.firewall[1]'
refused "its deletion" -var firewalls=1
refused "its replacement and a third" -var firewalls=3 '-replace=terraform_data.firewall[1]'
refused "growth and its deletion" -var workers=2 -var firewalls=1
export TF_VAR_balancer=new
succeeds "a new load balancer, with consent" balancer apply -replace=module.cluster.terraform_data.protection
refused "the next one" -var balancer=next
refused "growth and new disks" -var workers=2 -var disk_type=new
refused "growth and a new load balancer" -var workers=2 -var balancer=next
succeeds "growth alone" "" apply -var workers=2
refused "the new node's disk" -var workers=2 '-replace=terraform_data.disk["w2"]'
expect "a removal and new disks" "infrastructure that prod needs" remove apply -var disk_type=new
refused "a removal and no firewalls" -var firewalls=0
succeeds "the removal alone" "disk w2" apply
quorate node remove w1
refused "a replacement and new disks" "$(replace w1)" -var disk_type=new
refused "a replacement and a new load balancer" "$(replace w1)" -var balancer=next
succeeds "a replacement with its disk" "disk w1" apply "$(replace w1)" '-replace=terraform_data.disk["w1"]'
cp terraform.tfstate earlier
echo '{"resource": {"terraform_data": {"app": {"depends_on": ["module.cluster"], "lifecycle": {"create_before_destroy": true}}}}}' >app.tf.json
for attempt in first second; do
    refused "new disks with create_before_destroy, $attempt attempt" -var disk_type=new
    if grep -E '^terraform_data.*Destroying' printed; then exit 1; fi
done
rm app.tf.json && mv earlier terraform.tfstate
QUORATE_DESTROY=prod succeeds "destroy" "balancer disk n1 disk w1 firewall 0 firewall 1" destroy

# Growth moves the entries of a list, and a plan knows neither the type of `output` nor the size of a set.
for shape in \
    "concat(values(terraform_data.backend), values(terraform_data.disk))" \
    "{ cloud = [{ disks = terraform_data.disk }], backends = sensitive(terraform_data.backend), none = null }" \
    "[toset(values(terraform_data.disk)[*].id), values(terraform_data.backend)[*].id, terraform_data.balancer.output]"; do
    list "$shape"
    succeeds "$shape" "" apply
    refused "  growth and new disks" -var control_planes=2 -var disk_type=new
    succeeds "  growth" "" apply -var control_planes=2
    refused "  the new disk" -var control_planes=2 '-replace=terraform_data.disk["n2"]'
    quorate node remove n2
    refused "  a replacement and new disks" -var control_planes=2 "$(replace n2)" -var disk_type=new
    succeeds "  a replacement" "" apply -var control_planes=2 "$(replace n2)"
    refused "  a removal and no disks" -var has_disks=false
    succeeds "  a removal" "disk n2" apply
    expect "  no change" "No changes" "" apply
    refused "  new disks" -var disk_type=new
    QUORATE_DESTROY=prod succeeds "  destroy" "balancer disk n1 disk w1 firewall 0 firewall 1" destroy
done

list "[terraform_data.disk, one(terraform_data.firewall)]"
succeeds "an optional resource that is absent" "" apply -var firewalls=0
succeeds "its creation" "" apply -var firewalls=1

#!/bin/bash
# What main.tf asks of quorate. The argument names a function, whose inputs are in the environment. Each is safe to repeat.
#
# Answers are assigned before they are tested, because bash ignores a failure inside a condition, and no answer must not read as "no".
# shellcheck disable=SC2153 # the upper-case names are those inputs
set -euo pipefail
shopt -s inherit_errexit

# How long a removal waits for other operations. The coordinator fails a stalled one within a day.
readonly BUSY_SECONDS=86400
# The first refusal may be due to an operation that has just ended.
readonly MAX_REFUSALS=2
# Stands among the names of claims for those that cannot be listed.
readonly UNKNOWN=unknown

fail() {
    printf '%s\n' "$@" >&2
    exit 1
}

fail_without_agent() {
    fail "$@" "A token enrolls one machine, within an hour. For a new token and a new machine, run:" \
        "  tofu apply -replace='module.MODULE.terraform_data.token[\"$NODE\"]' -replace=MACHINE"
}

# Exit code 3 comes with a complete answer, in which something is unhealthy.
ask() {
    quorate --quiet "$@" || [ $? = 3 ]
}

membership() {
    ask status -o json | jq -e '[.clusters[] | {key: .nodes[].name, value: .name}] | from_entries'
}

cluster_of_node() {
    membership | jq -r '.[env.NODE] // empty'
}

# Prints the cluster's nodes, if it exists. Fails if this state has not created it.
own_nodes() {
    names=$(membership | jq -r 'to_entries[] | select(.value == env.CLUSTER).key')
    [ -n "$names" ] || return 0
    exported=$(quorate cluster export -- "$CLUSTER")
    [[ $exported = *"$STATE"* ]] || fail "This state has not created this coordinator's cluster $CLUSTER. Check QUORATE_CONTEXT." \
        "If it is the same cluster, export its file, give a control plane the label quorate.dev/opentofu-state: $STATE, and apply it."
    echo "$names"
}

ensure_no_node() {
    cluster=$(cluster_of_node)
    [[ -z $cluster || $cluster = "${CLUSTER:-$cluster}" ]] || fail "$NODE is a node of $cluster, and not of $CLUSTER. Check QUORATE_CONTEXT." \
        "If another machine has taken the name, run: tofu state rm 'module.MODULE.terraform_data.machine[\"$NODE\"]'"
    [ -z "$cluster" ] || fail "The plan replaces the machine of $NODE, which is still a node of $cluster. No machine was destroyed." \
        "If its image has changed, add that argument to ignore_changes. To replace this one machine, see quorate-cloud(7)." \
        "If you have just upgraded the module from 0.4.0, apply that before any other change."
}

connected_agent() {
    ask nodes --state connected -o name -- "$NODE"
}

create_token() {
    cluster=$(cluster_of_node)
    [ -z "$cluster" ] || fail "$cluster already has a node $NODE, which this state has not created. Choose another name."
    umask 077
    mkdir -p -- "$(dirname -- "$FILE")"
    quorate --quiet token create --node="$NODE" --cloud-init >"$FILE"
}

await_agent() {
    # If it inherits create_before_destroy, a replaced resource runs only this hook.
    ensure_no_node
    # The coordinator may be restarting, so errors are retried too.
    until [ -n "$(connected_agent)" ]; do
        [ "$SECONDS" -lt "$LIMIT" ] ||
            fail_without_agent "$NODE has not enrolled within $LIMIT seconds. Its console has the output of cloud-init. To wait longer, apply again."
        sleep 1
    done
}

# Replaces two fields as text, because decoding and encoding YAML would change values such as 1.30.
with_fields() {
    LC_ALL=C sed '1s/^\xef\xbb\xbf//; s/\r$//; s/\r/\n/g' <"$FILE" | awk '
        /^[^] \t#%}-]|^---/ { skips = /^["\047]?(nodes|endpoint)["\047]? *:/ }
        /^["\047A-Za-z]/ && !added++ { print ENVIRON["FIELDS"] }
        !skips'
}

apply() {
    own_nodes >/dev/null
    # `quorate apply` would wait for a node that was removed while its machine stayed.
    absent=$(ask nodes -o json | jq -r '(env.NODES / " ") - [.nodes[] | select(.revoked | not).name] | first // empty')
    [ -z "$absent" ] || NODE=$absent fail_without_agent "$absent is no longer enrolled. Take it out of the nodes, or replace its machine."
    # The paths in a cluster file are relative to its directory.
    whole=$(mktemp -- "$FILE.XXXXXX")
    trap 'rm -f -- "$whole"' EXIT
    with_fields >"$whole"
    quorate apply --yes --file="$whole"
    quorate kubeconfig --force --file="$OUTPUT" -- "$CLUSTER"
}

# Prints the claims whose loss a person has named. A hook that destroys gets only the stored `lose_volumes`, and not this plan's.
named_losses() {
    jq -rn '"\(env.LOSE_VOLUMES // "") \(env.QUORATE_LOSE_VOLUMES // "")" | scan("[^\\s,]+")'
}

# It errs towards yes, because it does not decode the YAML.
has_local_class() {
    jq -Rs 'def key($name): "(^|[\\s{,])[\"\u0027]?\($name)[\"\u0027]?\\s*:";
        test(key("storage")) and test(key("local") + "(?! *false)")'
}

# Prints, on one line, the claims that have their data in a directory of quorate's and are not named. With an argument, those of that node.
unnamed_losses() {
    # This also fails with a quorate that has no volumes yet, whose cluster files cannot have the class.
    listing=$(ask volume list --cluster="$CLUSTER" -o json) || listing='{"unknown": [{}]}'
    has_class=$(quorate cluster export -- "$CLUSTER" | has_local_class)
    named=$(named_losses)
    jq -er --arg node "${1:-}" --arg named "$named" --arg unknown "$UNKNOWN" --argjson has_class "$has_class" '
        [.volumes[]? | select(.loss != "" and ($node == "" or .node == $node)).loss // empty]
        + [select($has_class and (.unknown | length > 0)) | $unknown]
        | unique - ($named / "\n") | join(" ")' <<<"$listing"
}

# Prints the assignment that also names these claims.
naming() {
    echo "QUORATE_LOSE_VOLUMES='${QUORATE_LOSE_VOLUMES:+$QUORATE_LOSE_VOLUMES }$1'"
}

ensure_no_unnamed_loss() {
    unnamed=$(unnamed_losses)
    [ -n "$unnamed" ] || return 0
    consent="QUORATE_DESTROY=$CLUSTER $(naming "$unnamed") tofu destroy"
    [[ " $unnamed " != *" $UNKNOWN "* ]] ||
        fail "The volumes of $CLUSTER cannot be listed, so its machines may have the only copy of some. No machine was destroyed." \
            "For the cause, run: quorate volume list --cluster $CLUSTER" "To lose whatever they hold, run: $consent"
    fail "The machines of $CLUSTER have the data of these claims: $unnamed. No machine was destroyed." \
        "To save it first, run: quorate volume backup --cluster $CLUSTER" "To delete it with the machines, run: $consent"
}

explain_refusal() {
    unnamed=$(unnamed_losses "$NODE")
    [[ -z $unnamed || " $unnamed " = *" $UNKNOWN "* ]] ||
        echo "$NODE has the data of these claims: $unnamed. To delete it with the machine, run: $(naming "$unnamed") tofu apply" >&2
}

remove() {
    losses=()
    named=$(named_losses)
    while read -r claim; do
        [[ -z $claim || $claim = "$UNKNOWN" ]] || losses+=("--lose-volume=$claim")
    done <<<"$named"
    # OpenTofu runs the hooks of all nodes at once, and a cluster runs one operation at a time.
    exec 3<.
    flock --timeout "$BUSY_SECONDS" 3
    refusals=0
    while true; do
        names=$(own_nodes)
        grep -qxF -- "$NODE" <<<"$names" || return 0
        status=0
        quorate node remove --yes "${losses[@]}" -- "$NODE" || status=$?
        [[ $status = [57] && $SECONDS -lt $BUSY_SECONDS ]] || return "$status"
        # The cause may be another operation, such as a renewal or the removal of an interrupted apply.
        running=$(ask status -o json -- "$CLUSTER" | jq -r '.clusters[0].operation')
        if [ -n "$running" ]; then
            quorate operation watch -- "$running" || true
        elif ((++refusals == MAX_REFUSALS)); then
            explain_refusal
            return "$status"
        fi
        sleep 3
    done
}

ensure_no_coordinator() {
    coordinators=$(ask coordinator list -o name)
    for name; do
        ! grep -qxF -- "$name" <<<"$coordinators" || fail "$name runs a coordinator. First run: quorate coordinator remove $name"
    done
}

# The machine is destroyed only if this succeeds.
ensure_unused() {
    names=$(own_nodes)
    if [ -z "$names" ]; then
        [ "${QUORATE_DESTROY:-}" = "$CLUSTER" ] || fail "This coordinator has no cluster $CLUSTER, so $NODE may be in use. Check QUORATE_CONTEXT." \
            "If the cluster has never formed or was forgotten, set QUORATE_DESTROY=$CLUSTER."
        known=$(ask nodes -o name -- "$NODE")
        [ -n "$known" ] || fail "This coordinator does not know $NODE. Check QUORATE_CONTEXT." \
            "If the node was removed over 30 days ago, run: tofu state rm 'module.MODULE.terraform_data.machine[\"$NODE\"]'"
    fi
    ensure_no_node
    ensure_no_coordinator "$NODE"
}

# Prints what the stored state says of the infrastructure. OpenTofu has started the provider that runs this.
recorded() {
    query=$(cat)
    opentofu=/proc/$(awk '$1 == "PPid:" { print $2 }' "/proc/$PPID/status")/exe
    is_readable=true
    state=$(TF_CLI_ARGS='' TF_INPUT=0 "$opentofu" state pull) || is_readable=false state=
    # A warning about the CLI's configuration may come first.
    sed -n '/^{/,$p' <<<"$state" |
        jq -n --argjson query "$query" --argjson is_readable "$is_readable" -f "$(dirname -- "$0")/recorded.jq"
}

# The infrastructure is destroyed only if this succeeds.
ensure_no_cluster() {
    names=$(own_nodes)
    [[ -z $names && ${QUORATE_DESTROY:-} = "$CLUSTER" ]] ||
        fail "The plan replaces infrastructure that $CLUSTER needs, such as a disk or the load balancer. None of it was destroyed." \
            "Undo the change, or add its argument to ignore_changes. If it is intended, add -replace=module.MODULE.terraform_data.protection."
}

# A cluster with fencing cannot be forgotten without a reset.
forget() {
    [ "${QUORATE_DESTROY:-}" = "$CLUSTER" ] ||
        fail "The plan destroys the whole cluster $CLUSTER and its data. To confirm that, run: QUORATE_DESTROY=$CLUSTER tofu destroy"
    names=$(own_nodes)
    [ -n "$names" ] || return 0
    mapfile -t members <<<"$names"
    ensure_no_coordinator "${members[@]}"
    ensure_no_unnamed_loss
    quorate cluster forget --reset --yes -- "$CLUSTER"
}

revoke() {
    cluster=$(cluster_of_node)
    [ -z "$cluster" ] || return 0
    ask token list --node="$NODE" --state live -o json | jq -r '.tokens[].id' | xargs -r -n 1 quorate token revoke
    ask nodes -o json -- "$NODE" | jq -r '.nodes[] | select(.revoked | not).name' | xargs -r -n 1 quorate node revoke --yes
}

"$1"

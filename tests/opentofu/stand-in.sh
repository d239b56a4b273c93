#!/bin/bash
# Stands in for `quorate` and `cloud`. It keeps their state in files, records each change in `calls`, and fails the call in $FAIL.
set -eu
[ "$1" != --quiet ] || shift
name=${*: -1}
listed() { find "$1" -type f -name "$2" -printf '%f\n' | jq -Rn '[{name: inputs}]'; }
# Each word of $VOLUMES is CLAIM:STATE:NODE. quorate has not made those in the namespace `other`.
volumes() {
    jq -n '{volumes: [env.VOLUMES // "" | scan("\\S+") / ":" | {claim: .[0], state: .[1], node: .[2], provisioned: (.[0] | startswith("other/") | not)}
        | .loss = if .provisioned and .state != "deleted" then .claim else "" end],
        unknown: [env.UNREADABLE // empty | {what: .}]}'
}
record() { [ "$*" != "${FAIL:-}" ] || exit 5; echo "$*" >>calls; }

case "$*" in
create*) record create "$2"; if rm "$USER_DATA"; then touch "agents/$2"; fi ;;
attach* | delete*) record "$@" ;;
destroy* | detach*) record "$@"; [ ! -e "members/$2" ] ;;
status*)
    [ "${FAIL:-}" != status ] || exit 4
    listed members '*' | jq --rawfile busy busy '{clusters: [{name: (env.NAMED // "prod"), nodes: ., operation: $busy}]}'
    exit 3
    ;;
"nodes -o json") listed agents '*' | jq '{nodes: .}' ;;
"nodes -o json"*) listed agents "$name" | jq '{nodes: .}' ;;
nodes*) find agents -name "$name" ;;
"volume list --cluster=prod -o json") [ "${FAIL:-}" != volume ] || exit 2; volumes; exit 3 ;;
"token create"*) record token; printf %s "$(mktemp tokens/XXXXXX)" ;;
"token list"*) echo '{"tokens": []}' ;;
"coordinator list"*) echo "${COORDINATOR:-co}" ;;
"operation watch"*) record watch; : >busy ;;
"node remove"*)
    [ ! -s busy ] || exit 5
    for claim in $(volumes | jq -r --arg node "$name" '.volumes[] | select(.provisioned and .state == "bound" and .node == $node).claim'); do
        [[ "$*" = *" --lose-volume=$claim "* ]] || exit 5
    done
    record remove "$name"
    mkdir removing; sleep 0.2; rm -r removing "members/$name"
    ;;
"node revoke"*) rm "agents/$name" ;;
"cluster forget --reset --yes -- prod") record forget; rm members/* ;;
"cluster export"*) cat "${EXPORT:-applied}" ;;
apply*) cp "${name#--file=}" applied; sed -n 's|.*"name":"\([^"]*\)".*|members/\1|p' applied | xargs touch; record apply ;;
kubeconfig*) ;;
*) exit 2 ;;
esac

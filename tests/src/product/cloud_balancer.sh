#!/bin/bash
# Usage: cloud_balancer.sh KIND ADDRESS BACKENDS_FILE INTERVAL FALL RISE
# Forwards packets for ADDRESS:6443 to the backends that pass HTTPS GET /readyz, or to all if none does. A connection keeps its backend.
kind=$1 address=$2 list=$3 interval=$4 fall=$5 rise=$6
declare -A up streak

route() {
    local map='' count=0 backend
    for backend; do map+="$((count++)) : $backend, "; done
    echo "table ip $kind {
        chain choose { type nat hook prerouting priority -110; }
        chain hairpin { type filter hook forward priority 0; }
        chain hide { type nat hook postrouting priority 90; }
    }
    flush table ip $kind
    add rule ip $kind hide ct original ip daddr $address masquerade"
    ((count)) && echo "add rule ip $kind choose ip daddr $address tcp dport 6443 dnat to jhash ip saddr . tcp sport mod $count seed 1 map { $map }"
    [ "$kind" = NoHairpin ] || return 0
    for backend; do echo "add rule ip $kind hairpin ct original ip daddr $address ip saddr $backend ip daddr $backend drop"; done
}

sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.{all,eth0}.send_redirects=0
while :; do
    sleep "$interval" &
    read -ra backends <"$list"
    passed=$(for backend in "${backends[@]}"; do
        curl --silent --insecure --fail --noproxy '*' --max-time 3 --output /dev/null "https://$backend:6443/readyz" && echo "<$backend>" &
    done)
    healthy=()
    for backend in "${backends[@]}"; do
        [[ $passed = *"<$backend>"* ]] && state=UP needed=$rise || state=DOWN needed=$fall
        [ "$state" = "${up[$backend]:-DOWN}" ] && streak[$backend]=0 || streak[$backend]=$((${streak[$backend]:-0} + 1))
        if [ "${streak[$backend]}" -ge "$needed" ]; then
            up[$backend]=$state streak[$backend]=0
            echo "$backend is $state"
        fi
        [ "${up[$backend]}" = UP ] && healthy+=("$backend")
    done
    ((${#healthy[@]})) || healthy=("${backends[@]}")
    [ "${healthy[*]}" = "$routed" ] || route "${healthy[@]}" | nft -f -
    routed=${healthy[*]}
    wait
done

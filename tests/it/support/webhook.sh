#!/bin/sh
set -eu
here=$(dirname "$0")
cd "$here"

# It appends each request to the file `requests` as one line, with its body.
cat >answer <<'END'
read -r method path _
length=0
while read -r name value && [ -n "$value" ]; do
    [ "$name" != content-length: ] || length=${value%?}
done
printf '%s %s %s\n' "$method" "$path" "$(head -c "$length")" >>requests
printf 'HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n'
END
: >requests
systemd-run --quiet --collect --unit=lab-webhook --working-directory="$here" \
    systemd-socket-activate --listen=127.0.0.1:8099 --accept --inetd sh answer

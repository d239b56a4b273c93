#!/bin/sh
# An installer made with quorate.
# This script unpacks the program that verifies and installs the rest of the file.
# To check the file without running it: quorate installer verify FILE --vendor KEY
# shellcheck disable=SC2154,SC2170 # the build fills in the words between @ signs, which set these variables
fail() {
    printf 'error: %s\n  next:  %s\n' "$1" "$2" >&2
    exit 1
}
again='download or copy the file again; nothing was changed'
[ -f "$0" ] || fail 'the installer cannot be read from a pipe' 'save it as a file, and run that'
[ "$(wc -c <"$0")" -ge @SIZE@ ] || fail 'the installer is incomplete' "$again"
case $(dpkg --print-architecture 2>/dev/null) in
@CASES@*) fail 'the installer is not for this system or processor' 'ask the vendor which Debian or Ubuntu machines it supports' ;;
esac
package() { tail -c "+$start" <"$0" | head -c "$length"; }
[ "$(package | sha256sum)" = "$digest  -" ] || fail 'the installer has been altered or damaged' "$again"
trap 'rm -f "$program"; exit 1' HUP INT TERM
# A hardened machine runs no programs from /tmp.
for folder in "${TMPDIR:-/tmp}" /var/tmp /usr/lib "$HOME"; do
    program=$(mktemp "$folder/.quorate-XXXXXX" 2>/dev/null) || continue
    if chmod 700 "$program" && [ -x "$program" ] && package | dpkg-deb --fsys-tarfile - | tar -xOf - ./usr/bin/quorate >"$program"; then
        exec 9<"$program"
        rm "$program"
        exec /proc/self/fd/9 installer run "$0" "$@"
    fi
    rm -f "$program"
done
fail 'the installer cannot unpack its program' 'set TMPDIR to a directory that has room and allows programs'

#!/bin/sh
# Hardens a host as far as a container can follow the first level of the CIS benchmark for Debian. hardening.rs runs it.
set -eu

# Debian's cloud images lack them. By their build configuration, they have all other packages of a fresh host.
dpkg --purge nftables libnftables1

cat >/etc/sysctl.d/60-cis.conf <<'END'
net.ipv4.ip_forward = 0
net.ipv6.conf.all.forwarding = 0
net.ipv4.conf.*.send_redirects = 0
net.ipv4.conf.*.accept_redirects = 0
net.ipv4.conf.*.secure_redirects = 0
net.ipv4.conf.*.accept_source_route = 0
net.ipv4.conf.*.rp_filter = 1
net.ipv6.conf.*.accept_redirects = 0
net.ipv6.conf.*.accept_source_route = 0
net.ipv6.conf.*.accept_ra = 0
net.ipv4.conf.*.log_martians = 1
net.ipv4.icmp_echo_ignore_broadcasts = 1
net.ipv4.icmp_ignore_bogus_error_responses = 1
net.ipv4.tcp_syncookies = 1
END

mkdir -p /etc/modprobe.d /etc/systemd/system.conf.d
for module in cramfs freevxfs hfs hfsplus jffs2 usb-storage; do
    printf 'install %s /bin/false\nblacklist %s\n' "$module" "$module"
done >/etc/modprobe.d/cis.conf
printf '[Manager]\nDefaultLimitCORE=0\n' >/etc/systemd/system.conf.d/cis.conf
sed -i 's/^UMASK.*/UMASK 077/' /etc/login.defs
echo 'umask 077' >/etc/profile.d/cis.sh
chmod 700 /etc/cron.*

# These rules take effect once a test turns ufw on.
ufw allow in on lo
ufw allow out on lo
ufw deny in from 127.0.0.0/8
ufw deny in from ::1

# The benchmark does not name the agent's directory, but some sites mount all of /var so.
cat >/usr/local/sbin/lab-noexec <<'END'
#!/bin/sh
set -eu
[ -d /var/lib/quorate-agent ] || mkdir -m 700 /var/lib/quorate-agent
for dir in /tmp /var/tmp /dev/shm /var/log /var/lib/quorate-agent; do
    mountpoint -q "$dir" || mount --bind "$dir" "$dir"
    mount -o remount,bind,noexec,nosuid,nodev "$dir"
done
for dir in /home /var/lib/containerd /var/lib/kubelet; do
    mountpoint -q "$dir" || mount --bind "$dir" "$dir"
    mount -o remount,bind,nosuid,nodev "$dir"
done
END
cat >/etc/systemd/system/lab-noexec.service <<'END'
[Unit]
Description=File systems that run no programs
DefaultDependencies=no
After=local-fs.target
Before=sysinit.target lab-mounts.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/local/sbin/lab-noexec

[Install]
WantedBy=sysinit.target
END

# The proxy has no exceptions, and nothing listens at its address. The locale is not installed.
variables='http_proxy=http://10.77.0.1:3128 https_proxy=http://10.77.0.1:3128 HTTP_PROXY=http://10.77.0.1:3128 HTTPS_PROXY=http://10.77.0.1:3128 LANG=de_DE.UTF-8'
printf '[Manager]\nDefaultEnvironment=%s\n' "$variables" >/etc/systemd/system.conf.d/proxy.conf
echo "$variables" | tr ' ' '\n' >/etc/environment

# Root's shell gives these to quorate. The tests' own commands, such as kubectl, do without them.
cat >/usr/local/sbin/lab-as-root <<END
#!/bin/sh
umask 077
export $variables PATH=/usr/bin:/bin
exec "\$@"
END
for program in quorate quorate-agent; do
    printf '#!/bin/sh\nexec /usr/local/sbin/lab-as-root /usr/bin/%s "$@"\n' "$program" >"/usr/local/bin/$program"
    chmod 755 "/usr/local/bin/$program"
done

chmod 755 /usr/local/sbin/lab-noexec /usr/local/sbin/lab-as-root
systemctl daemon-reexec
systemctl enable --quiet --now lab-noexec
systemctl restart systemd-sysctl

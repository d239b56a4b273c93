#!/bin/sh
# Sets up Exim on the loopback interface. It has STARTTLS on port 587 and TLS on port 465, both with a login, and no encryption on
# port 25. It knows only the recipient ops@lab.test.
set -eu
cd "$(dirname "$0")"
here=$PWD

openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=company -keyout ca.key -out ca.crt 2>/dev/null
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -CA ca.crt -CAkey ca.key -keyout mail.key -out mail.crt \
    -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE 2>/dev/null
chown Debian-exim mail.key
install -d -o mail maildir
sed "s|HERE|$here|; s|PASSWORD|$(cat password)|" >/etc/exim4/exim4.conf <<'END'
primary_hostname = mail.lab.test
keep_environment =
local_interfaces = 127.0.0.1
daemon_smtp_ports = 25 : 465 : 587
tls_on_connect_ports = 465
tls_advertise_hosts = ${if eq{$received_port}{25}{}{*}}
tls_certificate = HERE/mail.crt
tls_privatekey = HERE/mail.key
acl_smtp_mail = sender
acl_smtp_rcpt = recipient
begin acl
sender:
  accept authenticated = *
  accept condition = ${if eq{$received_port}{25}}
recipient:
  accept recipients = ops@lab.test
begin routers
all:
  driver = accept
  transport = keep
begin transports
keep:
  driver = appendfile
  directory = HERE/maildir
  maildir_format
  user = mail
begin authenticators
plain:
  driver = plaintext
  public_name = PLAIN
  server_prompts = :
  server_condition = ${if and{{eq{$auth2}{quorate}}{eq{$auth3}{PASSWORD}}}}
END
systemctl restart exim4

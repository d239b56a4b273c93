#!/bin/bash
# Makes the tests' files in the current directory.
set -euo pipefail
site=subjectAltName=DNS:app.example.com
ca=basicConstraints=critical,CA:TRUE

ec() { openssl ecparam -genkey -name "${2:-prime256v1}" -out "$1.key"; }

# NAME KEY COMMON_NAME ISSUER DAYS EXTENSIONS [OPTION...]; an issuer of - signs with KEY.
cert() {
    local signer=(-CA "$4.crt" -CAkey "$4.key")
    [ "$4" != - ] || signer=(-key "$2.key")
    [ "$1" = "$2" ] || cp "$2.key" "$1.key"
    openssl req -new -key "$2.key" -subj "/CN=$3" -out "$1.csr"
    openssl x509 -req -in "$1.csr" "${signer[@]}" -days "$5" -extfile <(tr ' ' '\n' <<<"$6") -out "$1.crt" "${@:7}"
}

for name in root old int leaf other; do ec $name; done
ec p384 secp384r1
ec p521 secp521r1
openssl genrsa -traditional -out rsa.key 2048
openssl genrsa -out small.key 1024
openssl genpkey -algorithm ed25519 -out ed.key

cert root root Root - 900 $ca
cert old old Old - 10 $ca
cert cross root Root old 10 $ca
cert int int Issuing root 500 $ca,pathlen:0
cert short int Issuing root 20 $ca,pathlen:0
cert impostor other Issuing root 600 $ca
cert leaf leaf app int 100 $site
cert earlier leaf app int 50 $site
cert wild leaf wild int 200 'subjectAltName=DNS:*.wild.example,IP:192.0.2.1'
cert bare leaf app.example.com int 100 basicConstraints=CA:FALSE
cert client leaf app int 100 "$site extendedKeyUsage=clientAuth"
cert self leaf app - 100 $site
cert by-leaf other under leaf 100 $site
for name in rsa p384 small ed; do cert $name $name app int 100 $site; done
cert rsa-ca rsa RSA - 900 $ca -sha1
cert small-ca small Small - 900 $ca
cert p521-ca p521 P521 - 900 $ca -sha512
cert by-pss leaf app rsa-ca 100 $site -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max
cert by-sha512 leaf app rsa-ca 100 $site -sha512
cert by-small leaf app small-ca 100 $site
cert by-p521 leaf app p521-ca 100 $site -sha512
cert p521-impostor other P521 - 900 $ca

cat int.crt root.crt >chain.pem
openssl x509 -in root.crt -outform der -out root.der
openssl x509 -in leaf.crt -outform der -out leaf.der
openssl x509 -in leaf.crt -addtrust serverAuth -out trusted.pem
openssl req -in leaf.csr -outform der -out csr.der
openssl ec -in leaf.key -outform der -out sec1.der
openssl ec -in leaf.key -no_public -out no-public.key
openssl rsa -in rsa.key -traditional -outform der -out pkcs1.der
openssl pkcs8 -topk8 -nocrypt -in leaf.key -outform der -out pkcs8.der
for form in pem der; do
    openssl crl2pkcs7 -nocrl -certfile leaf.crt -certfile chain.pem -outform $form -out $form.p7b
done
for cipher in aes128 aes192 aes256 des3; do
    openssl ec -in leaf.key -$cipher -passout pass:sesame -out $cipher.key
done

pkcs8() { openssl pkcs8 -topk8 -in leaf.key -passout pass:sesame -out "$@"; }
pkcs8 aes.p8
pkcs8 der.p8 -outform der
pkcs8 des3.p8 -v2 des3
pkcs8 sha1.p8 -v2 aes128 -v2prf hmacWithSHA1
pkcs8 legacy.p8 -v1 PBE-SHA1-3DES
pkcs8 slow.p8 -iter 1000001

pfx() { openssl pkcs12 -export -in leaf.crt -inkey leaf.key -certfile chain.pem -out "$1" -passout "pass:$2" "${@:3}"; }
pfx modern.pfx sesame
pfx legacy.pfx sesame -legacy
pfx umlaut.pfx sésame -legacy
pfx empty.pfx ''
pfx empty-legacy.pfx '' -legacy
openssl pkcs12 -in modern.pfx -passin pass:sesame -passout pass:sesame -out bags.pem

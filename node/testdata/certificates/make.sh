#!/bin/sh
# Makes the test files beside it with OpenSSL: a root, an intermediate, and certificates of node 1
# with keys in the forms that cert-manager and Vault write. The keys protect nothing.
set -eu
out=$(cd "$(dirname "$0")" && pwd)
cd "$(mktemp -d)"
cat >ca.cnf <<END
[ca]
default_ca = test
[test]
database = index
serial = serial
new_certs_dir = .
default_md = sha256
default_startdate = 20250101000000Z
default_enddate = 20450101000000Z
default_crl_days = 1
policy = any
[any]
commonName = supplied
[issuer]
basicConstraints = critical,CA:true
keyUsage = critical,keyCertSign,cRLSign
[leaf]
basicConstraints = critical,CA:false
keyUsage = critical,digitalSignature,keyEncipherment
subjectAltName = DNS:n1.03030303030303030303030303030303.kelp.internal,DNS:kelp.example
END
: >index
echo F0 >serial

# issue NAME EXTENSIONS SIGNER-OPTIONS...
issue() {
    name=$1 extensions=$2
    shift 2
    openssl req -new -key "$name.key" -subj "/CN=$name" -out request
    openssl ca -batch -notext -config ca.cnf -extensions "$extensions" -in request -out "$out/$name.crt" "$@"
}
for name in root rsa; do openssl genpkey -quiet -algorithm RSA -out $name.key; done
for name in intermediate ec; do openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-384 -out $name.key; done
issue root issuer -selfsign -keyfile root.key
issue intermediate issuer -cert "$out/root.crt" -keyfile root.key
set -- -cert "$out/intermediate.crt" -keyfile intermediate.key
issue rsa leaf "$@"
issue ec leaf "$@"
openssl ca -config ca.cnf "$@" -revoke "$out/rsa.crt"
openssl ca -config ca.cnf "$@" -gencrl -out "$out/crl.pem"
openssl pkey -in rsa.key -out "$out/rsa-pkcs8.key"
openssl pkey -in rsa.key -traditional -out "$out/rsa-pkcs1.key"
openssl pkey -in ec.key -out "$out/ec-pkcs8.key"
openssl pkey -in ec.key -traditional -out "$out/ec-sec1.key"
openssl pkey -in ec.key -aes256 -passout pass:test -out "$out/ec-encrypted.key"
rm -r "$PWD"

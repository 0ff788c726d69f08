#!/usr/bin/env bash
# Serves one store of images in four ways, in the network namespace of a test:
#
#   5000  to everybody
#   5001  with a password
#   5002  through a proxy that fails as the file `fault` says
#   443   as Docker Hub does: with TLS, and tokens from port 5003
set -eu
exec 2> registries.log
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=authority -keyout key -out authority.pem
openssl req -x509 -key key -subj /CN=hub -CA authority.pem -CAkey key -out hub.pem \
    -addext subjectAltName=DNS:registry-1.docker.io -addext basicConstraints=CA:false
serve() {
    printf '%s\n' 'version: 0.1' 'log: {level: error}' "storage: {filesystem: {rootdirectory: $PWD/images}}" \
        "http: {addr: ':$1', ${3-}}" "${2-}" > "$1.yml"
    setpriv --pdeathsig KILL docker-registry serve "$1.yml" >> access.log &
}
serve 5000
serve 5001 'auth: {htpasswd: {realm: test, path: users}}'
serve 443 "auth: {token: {realm: 'https://registry-1.docker.io:5003/', service: hub, issuer: hub,
    rootcertbundle: authority.pem}}" 'tls: {certificate: hub.pem, key: key}'
touch fault
exec python3 "$(dirname "$0")/tokens_and_faults.py" "$1"

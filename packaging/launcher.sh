#!/bin/sh
# Starts @PROGRAM@ with the loader and the libraries of this folder instead of the system's.
# LD_LIBRARY_PATH stays as it is: the system's programs that Engram starts must not load our libraries.

launcher=$(PATH=/usr/bin:/bin:$PATH readlink -f -- "$0") || exit 127
root=${launcher%/*/*}
case $root in
  *[:\;\$]*)
    echo "@PROGRAM@: cannot run from $root: move it to a path without ':', ';' and '\$'" >&2
    exit 127
    ;;
esac

# The bundled libraries look for CA certificates where Debian has them. Other distributions have them elsewhere.
if [ -z "${SSL_CERT_FILE:-}" ]; then
  for bundle in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem; do
    if [ -r "$bundle" ]; then
      export SSL_CERT_FILE="$bundle"
      break
    fi
  done
fi

# Under etcd's names the programs answer as etcd's do, so they get the name that was typed.
name=$0
case $launcher in
  */engram-keeper)
    # The keeper starts itself by argv[0] for a scheduled drill, and a drill finds `engram` by PATH.
    name=$launcher
    export PATH="$root/bin${PATH:+:$PATH}"
    ;;
esac

exec "$root/lib/engram/loaders/@PROGRAM@" --inhibit-cache --library-path "$root/lib/engram" --argv0 "$name" "$root/lib/engram/programs/@PROGRAM@" "$@"

# Read by fetch.sh: MIT's KDC with its tools and libraries, what kazoo and the C client need for
# Kerberos, and a library that sets the clock of one program.
# shellcheck shell=bash
debian kerberos "krb5-kdc krb5-admin-server krb5-user libkrb5-3 libk5crypto3 libkrb5support0
    libgssapi-krb5-2 libgssrpc4 libkadm5srv-mit12 libkadm5clnt-mit12 libkdb5-10 libcom-err2 libss2
    libkeyutils1 libverto1 libverto-libev1 libev4 libsasl2-modules-gssapi-mit python3-kerberos
    libfaketime" "MIT Kerberos"

//! Issues valid and faulty key stores with OpenSSL.

use super::layout::{KeyStore, Layout};

pub(super) const PASSWORD: &str = "store-secret";

const NEW_KEY: &str = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Certificate {
    Valid,
    Expired,
    ForOtherHost,
    /// Its extended key usage lacks `clientAuth`.
    ServerOnly,
    /// It is signed by `../issued/other-ca.pem` instead of `../issued/ca.pem`.
    FromOtherCa,
}

/// Returns a command that writes `key`, `certificate` and a `store` with both to `../issued`.
pub(super) fn issue_script(layout: Layout, certificate: Certificate, password: &str) -> String {
    let mut ca = "ca";
    let mut days = 365;
    let mut names = "DNS:localhost,IP:127.0.0.1";
    let mut usage = "serverAuth,clientAuth";
    match certificate {
        Certificate::Valid => {}
        Certificate::Expired => days = -1,
        Certificate::ForOtherHost => names = "DNS:other.test",
        Certificate::ServerOnly => usage = "serverAuth",
        Certificate::FromOtherCa => ca = "other-ca",
    }
    let store = if layout.key_store == KeyStore::Pem {
        "cat key certificate >store".to_owned()
    } else {
        // The default number of iterations is slow in a debug build.
        format!(
            "openssl pkcs12 -export -iter 1 -inkey key -in certificate -passout pass:{password} \
             -out store"
        )
    };
    format!(
        "(mkdir -p ../issued; cd ../issued; \
         [ -f {ca}.pem ] || {NEW_KEY} -x509 -days 365 -subj /CN={ca} -keyout {ca}.key -out {ca}.pem; \
         {NEW_KEY} -subj /CN=member -keyout key -addext basicConstraints=CA:FALSE \
         -addext subjectAltName={names} -addext extendedKeyUsage={usage} \
         | openssl x509 -req -copy_extensions copy -days {days} -CA {ca}.pem -CAkey {ca}.key \
         -out certificate; {store})"
    )
}

//! Which renewals are installed, and when.

use std::time::Instant;

use super::revocation::issue_crl;
use super::*;
use crate::{CertificateCheck, ReloadError};

type Change = fn(&mut CertificateParams);

const GOOD: Change = |_| {};
const SERVER_ONLY: Change =
    |params| params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
const OTHER_HOST: Change = |params| set_name(params, "other.invalid");
const ONLY_ADDRESS: Change = |params| set_name(params, "127.0.0.1");
const EXPIRED: Change = |params| params.not_after = rcgen::date_time_ymd(2001, 1, 1);
const REVOKED: Change = |params| params.serial_number = Some(7.into());

fn set_name(params: &mut CertificateParams, name: &str) {
    params.subject_alt_names = CertificateParams::new([name.to_owned()])
        .unwrap()
        .subject_alt_names;
}

/// Replaces `own.pem` with a certificate whose common name is `name`.
fn issue(authority: &TestCa, name: &str, change: impl FnOnce(&mut CertificateParams)) -> PathBuf {
    let new = authority.issue_certificate("new.pem", |params| {
        params.distinguished_name.push(DnType::CommonName, name);
        change(params);
    });
    fs::rename(new, authority.path("own.pem")).unwrap();
    authority.path("own.pem")
}

fn member(settings: TlsContextSettings) -> StoreReloader {
    StoreReloader::for_quorum(Arc::new(new_quorum_tls(settings, &["localhost"])))
}

fn port(settings: TlsContextSettings) -> StoreReloader {
    StoreReloader::new(Arc::new(TlsContext::load(settings).unwrap()))
}

fn subject_in_use(reloader: &StoreReloader) -> String {
    reloader.context().certificates().own.remove(0).subject
}

/// Reloads, and returns the check for which the certificate `CN=old` has been kept.
#[track_caller]
fn reload(reloader: &mut StoreReloader) -> Option<CertificateCheck> {
    let (check, expected) = match reloader.reload(false) {
        Ok(true) => (None, "CN=new"),
        Err(ReloadError::Rejected(failure)) => (Some(failure.check), "CN=old"),
        other => panic!("{other:?}"),
    };
    assert_eq!(subject_in_use(reloader), expected);
    assert!(!reloader.reload(false).unwrap(), "reported once");
    assert_eq!(reloader.rejection().map(|failure| failure.check), check);
    check
}

/// Reloads until the certificate `CN=new` is in use, which must not happen before `earliest`.
fn expect_adoption(reloader: &mut StoreReloader, earliest: SystemTime) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !matches!(reloader.reload(false), Ok(true)) {
        assert!(Instant::now() < deadline, "{:?}", reloader.rejection());
        std::thread::sleep(Duration::from_millis(100));
    }
    assert!(SystemTime::now() >= earliest);
    assert_eq!(subject_in_use(reloader), "CN=new");
    assert_eq!(reloader.rejection(), None);
}

/// Returns a whole second in the near future.
fn soon() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_secs(UnixTime::now().as_secs() + 2)
}

#[test]
fn renewal_is_rejected_only_for_a_check_that_the_old_certificate_passes() {
    use CertificateCheck::{Dates, Host, Usage};
    let both: Change = |params| {
        OTHER_HOST(params);
        SERVER_ONLY(params);
    };
    for (index, (old, new, expected)) in [
        (GOOD, GOOD, None),
        (GOOD, SERVER_ONLY, Some(Usage)),
        (GOOD, OTHER_HOST, Some(Host)),
        (GOOD, EXPIRED, Some(Dates)),
        (GOOD, ONLY_ADDRESS, None),
        (ONLY_ADDRESS, OTHER_HOST, Some(Host)),
        (OTHER_HOST, OTHER_HOST, None),
        (OTHER_HOST, both, Some(Usage)),
        (SERVER_ONLY, SERVER_ONLY, None),
        (SERVER_ONLY, both, Some(Host)),
        (EXPIRED, both, None),
    ]
    .into_iter()
    .enumerate()
    {
        let authority = TestCa::new();
        let mut reloader = member(authority.settings_with_key(issue(&authority, "old", old)));
        issue(&authority, "new", new);
        assert_eq!(reload(&mut reloader), expected, "case {index}");
    }
}

#[test]
fn disabled_checks_and_unused_roles_reject_nothing() {
    type Setting = fn(&mut TlsContextSettings);
    type Policy = fn(&mut QuorumTls);
    let cases: [(Setting, Policy, Change); 5] = [
        (
            |settings| settings.client_auth = ClientAuth::None,
            |_| {},
            SERVER_ONLY,
        ),
        (|_| {}, |tls| tls.connects_with_tls = false, SERVER_ONLY),
        (
            |settings| {
                settings.check_server_host = false;
                settings.check_client_host = false;
            },
            |_| {},
            OTHER_HOST,
        ),
        (
            |_| {},
            |tls| tls.own_hosts.set_hosts(["0.0.0.0".to_owned()]),
            OTHER_HOST,
        ),
        (|_| {}, |tls| tls.checks_source = true, GOOD),
    ];
    for (index, (change_settings, change_policy, new)) in cases.into_iter().enumerate() {
        let authority = TestCa::new();
        let mut settings = authority.settings_with_key(issue(&authority, "old", GOOD));
        change_settings(&mut settings);
        let mut tls = new_quorum_tls(settings, &["localhost"]);
        change_policy(&mut tls);
        assert_eq!(tls.check_own_certificates(), [], "case {index}");
        let mut reloader = StoreReloader::for_quorum(Arc::new(tls));
        issue(&authority, "new", new);
        assert_eq!(reload(&mut reloader), None, "case {index}");
    }
}

#[test]
fn separate_stores_are_checked_only_in_their_roles() {
    let (servers, clients) = (TestCa::new(), TestCa::new());
    let mut reloader = member(TlsContextSettings {
        client_key_store: Some(pem_store_file(issue(&clients, "client", GOOD))),
        server_trust_store: Some(pem_store_file(clients.path("trust.pem"))),
        ..servers.settings_with_key(issue(&servers, "old", GOOD))
    });
    issue(&clients, "client", SERVER_ONLY);
    issue(&servers, "new", SERVER_ONLY);
    assert_eq!(reload(&mut reloader), Some(CertificateCheck::Usage));
    assert_eq!(reloader.rejection().unwrap().store, clients.path("own.pem"));
    issue(&clients, "client", |params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    });
    assert_eq!(reload(&mut reloader), None);
}

#[test]
fn member_that_does_not_trust_its_own_ca_still_checks_the_rest() {
    let (own, peers) = (TestCa::new(), TestCa::new());
    let mut reloader = member(peers.settings_with_key(issue(&own, "old", GOOD)));
    issue(&own, "new", SERVER_ONLY);
    assert_eq!(reload(&mut reloader), Some(CertificateCheck::Usage));
    issue(&own, "new", GOOD);
    assert_eq!(reload(&mut reloader), None);
}

#[test]
fn directly_trusted_certificate_is_installed_whatever_its_usage() {
    let authority = TestCa::new();
    let own = issue(&authority, "old", GOOD);
    let mut reloader = member(TlsContextSettings {
        trust_store: Some(pem_store_file(own.clone())),
        ..authority.settings_with_key(own)
    });
    issue(&authority, "new", SERVER_ONLY);
    assert_eq!(reload(&mut reloader), None);
}

#[test]
fn requested_reload_waits_for_the_second_file() {
    let (old, new) = (TestCa::new(), TestCa::new());
    let mut reloader = member(TlsContextSettings {
        reload: false,
        ..old.settings_with_key(issue(&old, "old", GOOD))
    });
    let trusted = reloader.context().certificates().trusted;
    fs::rename(new.path("trust.pem"), old.path("trust.pem")).unwrap();
    assert!(!reloader.reload(false).unwrap());
    reloader.reload(true).unwrap_err();
    assert_eq!(reloader.context().certificates().trusted, trusted);
    fs::rename(issue(&new, "new", GOOD), old.path("own.pem")).unwrap();
    assert_eq!(reload(&mut reloader), None);
    assert_ne!(reloader.context().certificates().trusted, trusted);
    issue(&old, "unrequested", GOOD);
    assert!(!reloader.reload(false).unwrap());
}

#[test]
fn renewal_is_installed_when_its_validity_begins() {
    type Start = fn(TlsContextSettings) -> StoreReloader;
    let cases: [(Start, bool); 3] = [(member, false), (port, false), (member, true)];
    for (start, refuse_weak) in cases {
        let authority = TestCa::new();
        let mut reloader = start(TlsContextSettings {
            refuse_weak,
            ..authority.settings_with_key(issue(&authority, "old", GOOD))
        });
        let from = soon();
        issue(&authority, "new", |params| params.not_before = from.into());
        expect_adoption(&mut reloader, from);
    }
}

#[test]
fn rejected_renewal_is_installed_when_the_old_certificate_expires() {
    let authority = TestCa::new();
    let until = soon();
    let old = issue(&authority, "old", |params| params.not_after = until.into());
    let mut reloader = member(authority.settings_with_key(old));
    issue(&authority, "new", OTHER_HOST);
    expect_adoption(&mut reloader, until);
}

#[test]
fn rejected_renewal_is_installed_when_the_member_moves_to_its_host() {
    let authority = TestCa::new();
    let mut reloader = member(authority.settings_with_key(issue(&authority, "old", GOOD)));
    issue(&authority, "new", OTHER_HOST);
    assert_eq!(reload(&mut reloader), Some(CertificateCheck::Host));
    let tls = reloader.quorum().unwrap();
    for hosts in [&tls.hosts, &tls.own_hosts] {
        hosts.set_hosts(["other.invalid".to_owned()]);
    }
    assert_eq!(reload(&mut reloader), None);
}

#[test]
fn crls_load_whatever_the_state_of_the_key_store() {
    for is_readable in [true, false] {
        let authority = TestCa::new();
        let crls = authority.path("crls.pem");
        let empty = issue_crl(&authority, |params| params.revoked_certs.clear());
        fs::write(&crls, empty).unwrap();
        let stolen = pem_store_file(authority.issue_certificate("stolen.pem", REVOKED));
        let stolen = stolen.load_keys().unwrap().remove(0).chain;
        let own = issue(&authority, "old", GOOD);
        let mut reloader = member(TlsContextSettings {
            crls: Some(crls.clone()),
            ..authority.settings_with_key(own.clone())
        });
        assert!(reloader.context().trusts_client(&stolen));
        if is_readable {
            issue(&authority, "new", SERVER_ONLY);
        } else {
            fs::write(own, "").unwrap();
        }
        fs::write(&crls, issue_crl(&authority, |_| {})).unwrap();
        reloader.reload(false).unwrap_err();
        assert_eq!(subject_in_use(&reloader), "CN=old");
        assert!(!reloader.context().trusts_client(&stolen));
    }
}

#[test]
fn rejected_renewal_is_installed_when_the_old_certificate_is_revoked() {
    let authority = TestCa::new();
    let crls = authority.path("crls.pem");
    let empty = issue_crl(&authority, |params| params.revoked_certs.clear());
    fs::write(&crls, empty).unwrap();
    let mut reloader = member(TlsContextSettings {
        crls: Some(crls.clone()),
        ..authority.settings_with_key(issue(&authority, "old", REVOKED))
    });
    issue(&authority, "new", OTHER_HOST);
    assert_eq!(reload(&mut reloader), Some(CertificateCheck::Host));
    fs::write(&crls, issue_crl(&authority, |_| {})).unwrap();
    assert_eq!(reload(&mut reloader), None);
}

#[test]
fn other_ports_check_only_dates_and_always_load_their_trust_stores() {
    let (own, clients) = (TestCa::new(), TestCa::new());
    let client = pem_store_file(issue(&clients, "client", GOOD));
    let client = client.load_keys().unwrap().remove(0).chain;
    let mut reloader = port(own.settings_with_key(issue(&own, "old", GOOD)));
    issue(&own, "new", EXPIRED);
    fs::rename(clients.path("trust.pem"), own.path("trust.pem")).unwrap();
    assert_eq!(reload(&mut reloader), Some(CertificateCheck::Dates));
    assert!(reloader.context().trusts_client(&client));
    issue(&own, "new", |params| {
        OTHER_HOST(params);
        SERVER_ONLY(params);
    });
    assert_eq!(reload(&mut reloader), None);
}

//! Renews certificates, and changes the passwords of stores and members.

use rand::RngExt as _;
use rand::rngs::StdRng;

use super::{Change, Subject, pick};
use crate::disks::verdicts::certificates::{Certificate, PASSWORD, issue_script};
use crate::disks::verdicts::layout::{KeyStore, Layout};
use crate::disks::verdicts::site::USER;

const NEW_PASSWORD: &str = "new-secret";

pub(super) fn renew(layout: Layout, random: &mut StdRng) -> Change {
    if random.random_bool(if layout.has_quorum_tls { 0.6 } else { 0.2 }) {
        return renew_wrongly(layout, random);
    }
    let owner = pick(&[USER, USER, 0], random);
    let install = install_store(layout, owner, pick(&["600", "644"], random));
    let issue = |password| issue_script(layout, Certificate::Valid, password);
    if random.random_bool(0.4) {
        return Change::new(Subject::Settings, format!("{}; {install}", issue(PASSWORD)));
    }
    if layout.key_store == KeyStore::Pem {
        let parts = pick(&["ca.key certificate", "certificate"], random);
        let assemble = format!("(cd ../issued; cat {parts} >store)");
        return Change::new(
            Subject::Settings,
            format!("{}; {assemble}; {install}", issue(PASSWORD)),
        );
    }
    let script = format!("{}; {install}", issue(NEW_PASSWORD));
    let (subject, file) = match layout.key_store {
        _ if random.random_bool(0.4) => return Change::new(Subject::Settings, script),
        KeyStore::PasswordInConfig => (Subject::Settings, "conf/zoo.cfg"),
        KeyStore::PasswordInOption if layout.has_java_env => (Subject::Options, "conf/java.env"),
        _ => (Subject::Settings, "tls/password"),
    };
    // The password follows a few seconds after the store.
    let update = format!("sleep 4; sed -i s/{PASSWORD}/{NEW_PASSWORD}/g {file}");
    Change::new(subject, format!("{script}; {update}"))
}

/// Installs a store that loads, but whose certificate a peer or a client would reject.
fn renew_wrongly(layout: Layout, random: &mut StdRng) -> Change {
    let mut faults = vec![
        Certificate::ForOtherHost,
        Certificate::ServerOnly,
        Certificate::FromOtherCa,
    ];
    // Otherwise only clients would notice, whereas the server raises its alarm.
    if layout.has_quorum_tls {
        faults.push(Certificate::Expired);
    }
    let fault = pick(&faults, random);
    let issue = issue_script(layout, fault, PASSWORD);
    let script = format!("{issue}; {}", install_store(layout, USER, "600"));
    if layout.has_quorum_tls && fault == Certificate::FromOtherCa && random.random() {
        let trust = "cat ../issued/other-ca.pem >tls/ca.pem";
        return Change::new(Subject::Trust, format!("{script}; {trust}"));
    }
    Change {
        is_on_all_members: layout.is_ensemble && random.random_bool(0.3),
        ..Change::new(Subject::Settings, script)
    }
}

fn install_store(layout: Layout, owner: u32, mode: &str) -> String {
    let store = layout.store_name();
    format!("install -o {owner} -m {mode} ../issued/store tls/next; mv tls/next {store}")
}

pub(super) fn change_quorum_password(random: &mut StdRng) -> Change {
    let add_user = r#"s/user_zk=/user_next="next-secret" &/"#;
    let log_in_as = |user| format!(r#"s/username=.*"/username="{user}" password="{user}-secret"/"#);
    let programs = [
        // The first two steps of a rotation, one at a time.
        add_user.to_owned(),
        log_in_as("spare"),
        // Both at once.
        format!("{add_user}; {}", log_in_as("next")),
        format!("s/zk-secret/{NEW_PASSWORD}/"),
        "/^QuorumLearner/s/zk-secret/mistyped/".to_owned(),
        "/^QuorumLearner/d".to_owned(),
    ];
    let script = format!("sed -i '{}' conf/jaas.conf", pick(&programs, random));
    Change {
        is_on_all_members: random.random_bool(0.4),
        ..Change::new(Subject::Settings, script)
    }
}

//! Tests the TLS layouts that operators and configuration managers generate.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use compat_tests::ensemble::wait_for;
use compat_tests::pki::{CertificateAuthority, CertificateValidity, StoreFormat};
use compat_tests::ports::ReservedPort;
use compat_tests::server::oxkeeper_binary;
use compat_tests::suite::SkipReason;
use ox_launch::Process;

use super::{run, run_tool, temporary_dir, write_file};

/// Three members, each with a certificate for only its own address, 127.0.0.1N.
struct Members {
    dir: tempfile::TempDir,
    authority: CertificateAuthority,
    ports: [[ReservedPort; 3]; 3],
}

impl Members {
    fn new() -> Result<Self, SkipReason> {
        let dir = temporary_dir();
        let authority = CertificateAuthority::new(&dir.path().join("pki"))?;
        for id in 1..=3 {
            let (name, names) = (format!("zk{id}"), format!("san=ip:127.0.0.1{id}"));
            authority.issue_with_extension(
                &name,
                &format!("CN={name}"),
                CertificateValidity::Now,
                &names,
            );
            // Only the key and the leaf remain, so the key store does not vouch for other members.
            let path = authority.store_path(&name, StoreFormat::Pem);
            let text = fs::read_to_string(&path).expect("read the key store");
            let block = |kind: &str| {
                let end = format!("-----END {kind}-----\n");
                let from = text
                    .find(&format!("-----BEGIN {kind}"))
                    .expect("a PEM block");
                text[from..]
                    .split_inclusive(&end)
                    .next()
                    .expect("its end")
                    .to_owned()
            };
            write_file(&path, &["PRIVATE KEY", "CERTIFICATE"].map(block).concat());
        }
        let ports = [(); 3].map(|()| [(); 3].map(|()| ReservedPort::reserve()));
        Ok(Self {
            dir,
            authority,
            ports,
        })
    }

    fn home(&self, id: usize) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    /// Writes a configuration in which the member lists itself as 0.0.0.0.
    fn configure(&self, id: usize, certificate: usize, more: &str) {
        let home = self.home(id);
        fs::create_dir_all(&home).expect("create the directory");
        write_file(home.join("myid"), &id.to_string());
        let mut text = format!(
            "dataDir={}\ninitLimit=10\nsyncLimit=5\npreAllocSize=64\nsslQuorum=true\n{more}\n",
            home.display()
        );
        for (other, [quorum, election, _]) in (1..).zip(&self.ports) {
            let host = if other == id {
                "0.0.0.0".to_owned()
            } else {
                format!("127.0.0.1{other}")
            };
            text += &format!(
                "server.{other}={host}:{}:{}\n",
                quorum.number(),
                election.number()
            );
        }
        for prefix in ["ssl", "ssl.quorum"] {
            for (key, value) in
                self.authority
                    .config_entries(prefix, &format!("zk{certificate}"), StoreFormat::Pem)
            {
                text += &format!("{key}={value}\n");
            }
        }
        write_file(home.join("zoo.cfg"), &text);
    }

    fn start(&self, id: usize) -> Process {
        let mut command = Command::new(oxkeeper_binary());
        command.arg("serve").arg(self.home(id).join("zoo.cfg"));
        Process::spawn(&mut command, &self.home(id).join("log")).expect("start the member")
    }

    fn wait_for_output(&self, id: usize, arguments: &str, expected: &str) {
        wait_for(&format!("{expected:?} from member {id}"), || {
            let mut command = Command::new(oxkeeper_binary());
            run(command
                .args(arguments.split(' '))
                .arg(self.home(id).join("zoo.cfg")))
            .1
            .find(expected)
        });
    }
}

pub(super) fn wildcard_member_is_verified_by_its_configured_host() -> Result<(), SkipReason> {
    let members = Members::new()?;
    let configure = |id: usize, certificate| {
        let port = members.ports[id - 1][2].number();
        members.configure(
            id,
            certificate,
            &format!("reconfigEnabled=true\nclientPort={port}"),
        );
    };
    (1..=3).for_each(|id| configure(id, id));
    let first = [1, 3].map(|id| members.start(id));
    members.wait_for_output(1, "status", "Mode: follower");
    wait_for("the dynamic configuration", || {
        fs::read_to_string(members.home(1).join("zoo.cfg"))
            .ok()?
            .find("dynamicConfigFile")
    });
    drop(first);

    // Member 1 now has the host of member 3 only in zoo.cfg.bak.
    let _second = [1, 3].map(|id| members.start(id));
    members.wait_for_output(1, "status", "Mode: ");
    // Member 2 is down, so the restart would cost the quorum.
    let text = run_tool(&members.home(1), "trial check", 3);
    assert!(text.contains("blocked: 1 blocker"), "{text}");
    assert!(text.contains("would cost the quorum"), "{text}");
    assert!(
        text.contains("would accept the quorum certificate of server.2")
            && !text.contains("certificate of server.3"),
        "{text}"
    );

    assert!(!text.contains("switch this member last"), "{text}");
    members.wait_for_output(3, "trial check", "switch this member last");

    configure(2, 1);
    let _misnamed = members.start(2);
    members.wait_for_output(
        1,
        "trial check",
        "blocker: Oxkeeper would reject the quorum certificate of server.2",
    );
    assert!(!run_tool(&members.home(1), "trial check", 3).contains("Verification=false"));
    Ok(())
}

pub(super) fn tls_only_members_with_their_own_certificates_are_reached() -> Result<(), SkipReason> {
    let members = Members::new()?;
    let port = members.ports[0][2].number();
    let running = [1, 2, 3].map(|id| {
        members.configure(
            id,
            id,
            &format!("secureClientPort={port}\nsecureClientPortAddress=127.0.0.1{id}"),
        );
        members.start(id)
    });
    members.wait_for_output(1, "cluster status", "3 of 3");
    let report = members.dir.path().join("report.json");
    let text = run_tool(
        &members.home(1),
        &format!(
            "trial run --duration 1s --json --output {}",
            report.display()
        ),
        4,
    );
    assert!(
        text.contains("server.2 runs Oxkeeper") && !text.contains("UnknownIssuer"),
        "{text}"
    );

    // A certificate from the same CA for another host does not pass as this server.
    drop(running);
    let listen = format!("secureClientPort={port}\nsecureClientPortAddress=127.0.0.11");
    members.configure(1, 2, &listen);
    let _misnamed = members.start(1);
    members.configure(3, 3, &listen);
    members.wait_for_output(3, "cluster status", "does not match");
    Ok(())
}

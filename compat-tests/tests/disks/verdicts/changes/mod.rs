//! Generates what operators and their tools do to a running member, as shell scripts.
//!
//! No change takes a port of another process, or alters a byte within a log or snapshot.

mod credentials;
mod data;
mod launcher;
mod paths;
mod settings;

use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::layout::KeyStore;
use super::site::{Site, USER};

/// What a change affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// The data directories, and the files in them.
    Data,
    /// Another file that the server reads or writes, or the access to `java.env`.
    Settings,
    /// The options in `java.env`.
    Options,
    /// What only a shell runs or opens: commands in `java.env`, the log directory, the `.out` file
    /// and the pid file.
    Launcher,
    /// Credentials that are consistent in themselves, so that only the other members can reject them.
    Trust,
    /// A request to repair the member from its peers.
    Repair,
}

#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) subject: Subject,
    /// Root runs it in a member's home directory.
    pub(super) script: String,
    /// Whether it is rolled out to the other members too.
    pub(super) is_on_all_members: bool,
}

impl Change {
    fn new(subject: Subject, script: impl Into<String>) -> Self {
        Self {
            subject,
            script: script.into(),
            is_on_all_members: false,
        }
    }

    pub(super) fn repair_request() -> Self {
        let user = format!("setpriv --reuid={USER} --regid={USER} --clear-groups");
        Self::new(
            Subject::Repair,
            format!("{user} ../oxkeeper repair-from-peers conf/zoo.cfg"),
        )
    }
}

/// Returns a change for member `id`, whose files must not have been changed yet.
pub(super) fn generate(site: &Site, id: usize, random: &mut StdRng) -> Change {
    let layout = site.layout;
    loop {
        return match random.random_range(0..20) {
            0..3 => settings::edit(site, id, random),
            3 => settings::change_ports(site, id, random),
            4..7 if layout.key_store != KeyStore::None => credentials::renew(layout, random),
            7..10 if layout.has_quorum_sasl => credentials::change_quorum_password(random),
            10 | 11 => launcher::change(layout, random),
            12..15 => data::damage(layout, random),
            15 => data::relocate(layout, random),
            16 => data::clean_up(random),
            17.. => paths::change(site, id, random),
            _ => continue,
        };
    }
}

fn pick<T: Clone>(choices: &[T], random: &mut StdRng) -> T {
    choices.choose(random).expect("a choice").clone()
}

/// Returns a command that sets `p` to the newest file that matches `pattern`, or to an older one.
fn select_file(pattern: &str, age: usize) -> String {
    // The names end in a zxid or version in hexadecimal, without leading zeros.
    format!(
        "p=$(ls -d {pattern} | awk '{{ print length, $0 }}' | sort -k1,1nr -k2r | cut -d' ' -f2 \
         | head -n {} | tail -n 1); [ -e \"$p\" ]",
        age + 1
    )
}

//! Controls the programs in `drivers/membership`.
//!
//! Each takes a connect string, creates the ephemeral znode `/NAME/session`, and then keeps creating
//! `/NAME/NUMBER`. It prints the number of each acknowledged write.

use std::collections::BTreeSet;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use compat_tests::ensemble::ENSEMBLE_TIMEOUT;
use compat_tests::programs::{ClientProgram, java_driver, kazoo_command};
use compat_tests::suite::SkipReason;
use compat_tests::wire::Client;

const RUN_TIMEOUT: Duration = Duration::from_mins(20);

pub(super) struct Writer {
    parent: &'static str,
    acknowledged: BTreeSet<String>,
    numbers: Receiver<String>,
    _program: ClientProgram,
}

impl Writer {
    /// Starts Curator and kazoo.
    pub(super) fn start_both(connect_string: &str) -> Result<[Self; 2], SkipReason> {
        let curator = java_driver(RUN_TIMEOUT, "curator-5.9.0", "membership", "Writer")?;
        let kazoo = kazoo_command(RUN_TIMEOUT, "../membership/writer.py")?;
        Ok(
            [("/curator", curator), ("/kazoo", kazoo)].map(|(parent, mut command)| {
                let (program, numbers) = ClientProgram::start(command.arg(connect_string));
                Self {
                    parent,
                    acknowledged: BTreeSet::new(),
                    numbers,
                    _program: program,
                }
            }),
        )
    }

    /// Waits until a few writes that begin from now on are acknowledged.
    #[track_caller]
    pub(super) fn wait_for_writes(&mut self) {
        self.acknowledged.extend(self.numbers.try_iter());
        for _ in 0..5 {
            let number = self.numbers.recv_timeout(ENSEMBLE_TIMEOUT);
            self.acknowledged.insert(number.expect(self.parent));
        }
    }

    /// Asserts that the first session and every acknowledged write exist. Returns their number.
    #[track_caller]
    pub(super) fn assert_nothing_lost(&self, client: &mut Client) -> usize {
        client.sync("/");
        let names = BTreeSet::from_iter(client.get_children(self.parent));
        assert!(
            names.contains("session"),
            "{} lost its session",
            self.parent
        );
        let lost = Vec::from_iter(self.acknowledged.difference(&names));
        assert!(lost.is_empty(), "{} lost {lost:?}", self.parent);
        self.acknowledged.len()
    }
}

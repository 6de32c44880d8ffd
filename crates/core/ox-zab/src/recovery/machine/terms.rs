//! Passes the [`TermHistory`](crate::recovery::TermHistory) from each leader to the next.
//!
//! A leader extends the stored history when it is elected, and sends the result in LEADERINFO. Each
//! member stores it once it knows that leader's term.

use ox_proto::{DataState, Zxid};

use super::{MemberView, Recovery, RoleView};
use crate::event::DiskRequest;

impl Recovery {
    /// Forgets the terms after a restore, whose data is not their history. The disk already has.
    pub(crate) fn on_restored(&mut self) {
        self.startup.metadata.lineage.terms = [Zxid::ZERO; 3];
    }

    /// Returns where the leader's history leaves the term in which this member logged `zxid`.
    pub(super) fn leader_term_end(&self, zxid: Zxid) -> Option<Zxid> {
        let own = &self.startup.term_history;
        let term = own.term_of(&self.startup.metadata.lineage, zxid)?;
        self.leader_terms.end_of(term)
    }

    /// Derives the term history of this member, which has just been elected.
    pub(crate) fn extend_term_history(&mut self, view: &MemberView<'_>) {
        let (metadata, last) = (&self.startup.metadata, view.history.last_zxid());
        let stored = &self.startup.term_history;
        // Release 0.2 stores no term history, and its restore keeps the term for other data. The
        // zxid of a restored snapshot is in no log.
        let may_be_restored =
            !stored.is_current(&metadata.lineage) && view.history.base_zxid() == last;
        if metadata.state == DataState::Healthy && !may_be_restored {
            self.leader_terms = stored.up_to(&metadata.lineage, last);
        }
    }

    /// Stores the leader's term history, if its own term is known.
    pub(crate) fn store_term_history(&mut self, view: &MemberView<'_>) {
        let (RoleView::Leading { epoch } | RoleView::Learning { epoch }) = view.role else {
            return;
        };
        let lineage = &self.startup.metadata.lineage;
        let [term, ..] = lineage.terms;
        let is_stored = self.startup.term_history.is_current(lineage);
        if term.epoch() == epoch && !is_stored && !self.leader_terms.ends().is_empty() {
            let history = self.leader_terms.followed_by(term);
            self.startup.term_history = history.clone();
            self.request(DiskRequest::StoreTermHistory(history));
        }
    }
}

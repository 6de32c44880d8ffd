//! Queues and performs a server's disk operations.

use super::*;

impl ModelState {
    pub(super) fn enqueue_disk_op(&mut self, index: ServerIndex, op: DiskOp) {
        self.servers[index].disk.queue.push_back(op);
        if !self.servers[index].is_disk_busy {
            self.servers[index].is_disk_busy = true;
            self.schedule_disk_operation(index);
        }
    }

    pub(super) fn schedule_disk_operation(&mut self, index: ServerIndex) {
        let incarnation = self.servers[index].incarnation;
        self.schedule_now(ScheduledEvent::Disk { index, incarnation });
    }

    pub(super) fn perform_disk_operation(&mut self, index: ServerIndex) -> PeerInput {
        let disk = &mut *self.servers[index].disk;
        let truncates = matches!(
            disk.queue.front(),
            Some(DiskOp::Install(_) | DiskOp::Request(DiskRequest::Truncate { .. }))
        );
        let before = truncates.then(|| disk.clone());
        let done = match disk.perform_next_operation() {
            Ok(done) => done,
            Err(what) => self.panic_with_violation(&format!("L4: {index}: {what}")),
        };
        if let Some(before) = before {
            let disks = self.servers.iter().map(|server| &*server.disk);
            self.assert_no_violation(self.checks.on_truncated(index, &before, disks));
        }
        let check = self.checks.check_disk(index, &self.servers[index].disk);
        self.assert_no_violation(check);
        done
    }

    pub(super) fn complete_disk_op(&mut self, index: ServerIndex) {
        let reloads = matches!(
            self.servers[index].disk.queue.front(),
            Some(DiskOp::Request(
                DiskRequest::Reload | DiskRequest::Truncate { reload: true, .. }
            ))
        );
        let done = self.perform_disk_operation(index);
        let server = &mut self.servers[index];
        if reloads && !matches!(done, PeerInput::Done(DiskCompletion::NotTruncated)) {
            match server.disk.load() {
                Ok(state) => server.database = HashCachingCow::new(state),
                Err(what) => self.panic_with_violation(&what),
            }
            server.pending.clear();
        }
        if self.servers[index].disk.queue.is_empty() {
            self.servers[index].is_disk_busy = false
        } else {
            self.schedule_disk_operation(index)
        }
        self.handle_input(index, done);
    }
}

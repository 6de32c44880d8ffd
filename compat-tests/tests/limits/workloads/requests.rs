//! The znodes of one run, and the requests with which a client uses them.

use compat_tests::wire::{
    EPHEMERAL, PERSISTENT, RECURSIVE_WATCH, Request, add_watch_body, create_request_body,
    encode_request, op, path_body, request,
};

use super::plan::{Group, Operation, Plan, Watch};

const LISTED_CHILDREN: usize = 10;
/// Above the xids that a client uses before the run.
const FIRST_BURST_XID: i32 = 100;

/// The subtree of one run. Runs share no znode, so that a late write cannot affect the next one.
#[derive(Clone, Copy)]
pub(super) struct Subtree<'a> {
    pub(super) plan: &'a Plan,
    pub(super) run: usize,
}

impl Subtree<'_> {
    /// Returns the requests that create the subtree.
    pub(super) fn creations(self) -> Vec<Request> {
        let mut paths = vec![self.listed_path()];
        paths.extend((0..LISTED_CHILDREN).map(|child| format!("{}/{child}", self.listed_path())));
        let mut requests = Vec::new();
        for (index, group) in self.plan.groups.iter().enumerate() {
            let value = create_request_body(&self.read_path(index), &vec![1; group.read_bytes], 0);
            requests.push((op::CREATE, value));
            paths.push(self.group_path(index));
            paths.extend((0..group.clients).map(|client| self.client_path(index, client)));
        }
        requests.extend(paths.iter().map(|path| request::create(path, PERSISTENT)));
        requests
    }

    fn listed_path(self) -> String {
        format!("/listed-{}", self.run)
    }

    fn read_path(self, group: usize) -> String {
        format!("/read-{}-{group}", self.run)
    }

    fn group_path(self, group: usize) -> String {
        format!("/group-{}-{group}", self.run)
    }

    fn client_path(self, group: usize, client: usize) -> String {
        let padding = "n".repeat(self.plan.groups[group].name_bytes);
        format!("{}/{client}-{padding}", self.group_path(group))
    }
}

/// Returns the index of the client whose write has triggered an event for `path`.
pub(super) fn writer_of(path: &str) -> Option<usize> {
    let (_, name) = path.get(1..)?.split_once('/')?;
    name.split_once('-')?.0.parse().ok()
}

/// The endless sequence of one client's requests.
#[derive(Clone)]
pub(super) struct Requests<'a> {
    subtree: Subtree<'a>,
    group: usize,
    client: usize,
    issued: usize,
    holds_lock: bool,
}

impl<'a> Requests<'a> {
    pub(super) fn new(subtree: Subtree<'a>, group: usize, client: usize) -> Self {
        Self {
            subtree,
            group,
            client,
            issued: 0,
            holds_lock: false,
        }
    }

    pub(super) fn group(&self) -> &'a Group {
        &self.subtree.plan.groups[self.group]
    }

    pub(super) fn plan(&self) -> &'a Plan {
        self.subtree.plan
    }

    /// Returns the frames of the group's burst, or nothing if it has none. The clients share them,
    /// because encoding millions of requests would take longer than the run.
    pub(super) fn encode_burst(mut self) -> Vec<u8> {
        let group = self.group();
        let mut frames = Vec::new();
        if group.burst {
            for xid in (FIRST_BURST_XID..).take(group.depth) {
                let (_, (opcode, body)) = self.take_next();
                frames.extend_from_slice(&encode_request(xid, opcode, &body));
            }
        }
        frames
    }

    /// Returns the request that adds the group's recursive watch, if it has one.
    pub(super) fn add_watch(&self) -> Option<Request> {
        let Some(Watch::Recursive(source)) = self.group().watch else {
            return None;
        };
        Some((
            op::ADD_WATCH,
            add_watch_body(&self.subtree.group_path(source), RECURSIVE_WATCH),
        ))
    }

    pub(super) fn take_next(&mut self) -> (Operation, Request) {
        let group = self.group();
        let operation = group.operations[self.issued % group.operations.len()];
        self.issued += 1;
        let subtree = self.subtree;
        let own_path = subtree.client_path(self.group, self.client);
        let read_path = subtree.read_path(self.group);
        let get_data = || request::read(op::GET_DATA, &read_path, false);
        let list = || request::read(op::GET_CHILDREN, &subtree.listed_path(), false);
        let set_data = || request::set_data(&own_path, &vec![2; group.write_bytes]);
        let request = match operation {
            Operation::GetData => get_data(),
            Operation::MultiRead => (op::MULTI_READ, request::multi([get_data(), list()]).1),
            Operation::GetChildren => list(),
            Operation::Exists => match group.watch {
                Some(Watch::OneShot(source)) => {
                    let writer = self.issued % subtree.plan.groups[source].clients;
                    request::read(op::EXISTS, &subtree.client_path(source, writer), true)
                }
                _ => request::read(op::EXISTS, &read_path, false),
            },
            Operation::Sync => (op::SYNC, path_body("/")),
            Operation::SetData => set_data(),
            Operation::Multi => request::multi([request::check(&read_path, 0), set_data()]),
            Operation::Lock => {
                self.holds_lock = !self.holds_lock;
                let path = format!("{own_path}lock");
                if self.holds_lock {
                    request::create(&path, EPHEMERAL)
                } else {
                    request::delete(&path)
                }
            }
        };
        (operation, request)
    }
}

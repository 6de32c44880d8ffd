//! A cluster that scripts run against: its servers, an admin client for each, and the cleanup
//! between scripts.
//!
//! Invariant: between scripts the cluster is in its initial state, apart from monotonic counters,
//! and all servers have applied the same transactions.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::four_letter_words;
use compat_tests::ensemble::DIGEST_INTERVAL;
use compat_tests::wire::{Client, JuteReader, JuteWriter, Reply, op};

/// The timeout for each response or state change that a script waits for.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(4);

/// The superuser's `user:password` credentials, from which the servers' `superDigest` is derived.
pub const SUPER_CREDENTIALS: &[u8] = b"super:secret";

/// The session timeout of the harness's admin clients. It is long so that their sessions do not
/// expire during a run.
const ADMIN_TIMEOUT_MS: i32 = 600_000;

/// The paths of the system znodes that exist on every new server.
pub const SYSTEM_PATHS: [&str; 4] = ["/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];

/// A path that no script creates.
const MISSING_PATH: &str = "/nowhere/at-all";

/// A running cluster that scripts are run against.
#[derive(Debug)]
pub struct TargetCluster {
    /// Whether this cluster is the Apache ZooKeeper reference.
    pub is_reference: bool,
    /// The servers, with the leader first. Scripts refer to a server by its index in this list.
    pub members: Vec<ClusterMember>,
    /// The initial data and ACL of the system znodes, in wire format.
    fresh: BTreeMap<&'static str, (Vec<u8>, Vec<u8>)>,
}

/// A server in the cluster.
#[derive(Debug)]
pub struct ClusterMember {
    /// The client address.
    pub address: SocketAddr,
    /// The server ID; 1 for a standalone server.
    pub sid: u8,
    admin: Client,
}

/// A znode as a server reports it, stored as raw response bodies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RawZnode {
    /// The body of the getData response.
    pub data: Vec<u8>,
    /// The body of the getACL response.
    pub acl: Vec<u8>,
}

impl TargetCluster {
    pub fn open(is_reference: bool, servers: &[(u8, SocketAddr)]) -> io::Result<Self> {
        let mut members = Vec::new();
        for (sid, address) in servers {
            let mut admin = Client::open_session(*address, ADMIN_TIMEOUT_MS)?;
            let auth = JuteWriter::new()
                .write_int(0)
                .write_string("digest")
                .write_buffer(Some(SUPER_CREDENTIALS));
            admin.call_with_xid(-4, op::AUTH, &auth);
            members.push(ClusterMember {
                address: *address,
                sid: *sid,
                admin,
            });
        }
        let mut target = Self {
            is_reference,
            members,
            fresh: BTreeMap::new(),
        };
        let tree = target.read_tree(0)?;
        for path in SYSTEM_PATHS {
            let node = &tree[path.as_bytes()];
            let stat = node.data.len().saturating_sub(STAT_BYTES);
            let acl = node.acl.len().saturating_sub(STAT_BYTES);
            let pair = (node.data[..stat].to_vec(), node.acl[..acl].to_vec());
            target.fresh.insert(path, pair);
        }
        Ok(target)
    }

    /// Returns the last zxid that a server has applied.
    pub fn last_applied_zxid(&mut self, server: usize) -> io::Result<i64> {
        let admin = &mut self.members[server].admin;
        admin.send_ping();
        Ok(admin.receive_reply_with_timeout(WAIT_TIMEOUT)?.zxid)
    }

    /// Waits until all servers have applied this zxid.
    pub fn wait_for_zxid(&mut self, zxid: i64) -> io::Result<()> {
        for server in 0..self.members.len() {
            let deadline = Instant::now() + WAIT_TIMEOUT;
            while self.last_applied_zxid(server)? < zxid {
                if deadline < Instant::now() {
                    return Err(io::ErrorKind::TimedOut.into());
                }
            }
        }
        Ok(())
    }

    /// Waits until all servers have applied the same zxid, and returns it.
    pub fn wait_until_synced(&mut self) -> io::Result<i64> {
        let zxid = self.last_applied_zxid(0)?;
        self.wait_for_zxid(zxid)?;
        Ok(zxid)
    }

    /// Returns a zxid that is ordered after all of the leader's outstanding transactions, including
    /// attempts to delete containers and TTL nodes. The zxid is obtained by sending a write that
    /// fails.
    pub fn fetch_barrier_zxid(&mut self) -> io::Result<i64> {
        let admin = &mut self.members[0].admin;
        admin.send(
            op::DELETE,
            &JuteWriter::new().write_string(MISSING_PATH).write_int(-1),
        );
        let zxid = admin.receive_reply_with_timeout(WAIT_TIMEOUT)?.zxid;
        self.wait_for_zxid(zxid)?;
        Ok(zxid)
    }

    /// Makes every server record its tree digest, without changing the tree. Returns the digest
    /// that each server reports through the `hash` four-letter word.
    pub fn collect_digests(&mut self) -> io::Result<Vec<Option<i64>>> {
        let mut zxid = self.wait_until_synced()?;
        let admin = &mut self.members[0].admin;
        while zxid % DIGEST_INTERVAL != 0 {
            // This fails and uses a zxid.
            let missing = JuteWriter::new().write_string(MISSING_PATH).write_int(-1);
            let left = DIGEST_INTERVAL - zxid % DIGEST_INTERVAL;
            for _ in 0..left {
                admin.send(op::DELETE, &missing);
            }
            for _ in 0..left {
                zxid = admin.receive_reply_with_timeout(WAIT_TIMEOUT)?.zxid;
            }
        }
        self.wait_for_zxid(zxid)?;
        let start = format!("{zxid:x}: ");
        let servers = self.members.iter();
        let shown = servers.map(|server| {
            let text = four_letter_words::send_four_letter_word(server.address, "hash")?;
            let mut lines = text.lines();
            let digest = lines.find_map(|line| line.trim().strip_prefix(&start));
            Ok(digest.and_then(|digest| digest.trim().parse().ok()))
        });
        shown.collect()
    }

    /// Returns all znodes of a server.
    pub fn read_tree(&mut self, server: usize) -> io::Result<BTreeMap<Vec<u8>, RawZnode>> {
        let admin = &mut self.members[server].admin;
        let mut nodes = BTreeMap::new();
        let mut level = vec![b"/".to_vec()];
        while !level.is_empty() {
            for path in &level {
                let path = JuteWriter::new().write_buffer(Some(path));
                admin.send(op::GET_DATA, &path.clone().write_bool(false));
                admin.send(op::GET_ACL, &path);
                admin.send(op::GET_CHILDREN, &path.write_bool(false));
            }
            for path in std::mem::take(&mut level) {
                let data = read_successful_reply(admin)?.body;
                let acl = read_successful_reply(admin)?.body;
                let body = read_successful_reply(admin)?.body;
                let mut record = JuteReader(&body);
                for _ in 0..record.read_int() {
                    let name = record.read_buffer().unwrap_or_default();
                    let slash: &[u8] = if path == b"/" { b"" } else { &path };
                    level.push([slash, b"/", name].concat());
                }
                nodes.insert(path, RawZnode { data, acl });
            }
        }
        Ok(nodes)
    }

    /// Resets the data tree to its initial state, and closes the given sessions.
    pub fn reset_state(&mut self, sessions: &[i64]) -> io::Result<()> {
        for session in sessions {
            // An expired or closed session is rejected.
            let mut client = Client::resume_session(self.members[0].address, *session, 30_000)?;
            if client.timeout_ms != 0 {
                client.send(op::CLOSE_SESSION, &JuteWriter::new());
                client.receive_reply_with_timeout(WAIT_TIMEOUT)?;
            }
        }
        let tree = self.read_tree(0)?;
        let admin = &mut self.members[0].admin;
        let (mut deleted, mut sent) = (0, 0);
        for path in tree.keys().rev() {
            let path = path.as_slice();
            if SYSTEM_PATHS.iter().any(|system| system.as_bytes() == path) {
                continue;
            }
            admin.send(
                op::DELETE,
                &JuteWriter::new().write_buffer(Some(path)).write_int(-1),
            );
            deleted += 1;
        }
        for (path, (data, acl)) in &self.fresh {
            let node = &tree[path.as_bytes()];
            let path = JuteWriter::new().write_string(path);
            if !node.data.starts_with(data) || node.data.len() != data.len() + STAT_BYTES {
                admin.send(op::SET_DATA, &path.clone().write_raw(data).write_int(-1));
                sent += 1;
            }
            if !node.acl.starts_with(acl) || node.acl.len() != acl.len() + STAT_BYTES {
                admin.send(op::SET_ACL, &path.write_raw(acl).write_int(-1));
                sent += 1;
            }
        }
        for _ in 0..deleted {
            // The reaper may already have deleted a container that became empty.
            match admin.receive_reply_with_timeout(WAIT_TIMEOUT)?.error {
                0 | -101 => {}
                error => return Err(admin_request_error(error)),
            }
        }
        for _ in 0..sent {
            read_successful_reply(admin)?;
        }
        self.wait_until_synced()?;
        Ok(())
    }
}

/// Length of a Stat on the wire.
pub(crate) const STAT_BYTES: usize = 68;

fn read_successful_reply(client: &mut Client) -> io::Result<Reply> {
    let reply = client.receive_reply_with_timeout(WAIT_TIMEOUT)?;
    match reply.error {
        0 => Ok(reply),
        error => Err(admin_request_error(error)),
    }
}

fn admin_request_error(error: i32) -> io::Error {
    io::Error::other(format!("admin request failed: {error}"))
}

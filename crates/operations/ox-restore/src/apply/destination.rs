//! The running ensemble that an import or a restore writes to.

use ox_admin::cluster::AdminToken;
use ox_cluster::target::Target;
use ox_command::access::{ClientOptions, ServerTarget, TargetKind};
use ox_command::chroot::take_chroot;
use ox_config::{Config, Launch};
use ox_proto::Endpoint;
use ox_txnlog::CallerError;

pub(crate) struct Destination {
    pub(crate) target: ServerTarget,
    /// The chroot of the connect string, or `/`.
    pub(crate) chroot: String,
    /// The token of the member whose `zoo.cfg` was named, which reveals the members' disk space.
    token: Option<AdminToken>,
}

impl Destination {
    pub(crate) fn resolve(name: &str, options: &ClientOptions) -> Result<Self, CallerError> {
        let mut target = ServerTarget::resolve(name, options)?;
        Ok(Self {
            chroot: take_chroot(&mut target.servers)?,
            token: read_token(name, options),
            target,
        })
    }

    /// Returns the target for cluster commands to one of the servers, given as `host:port`.
    pub(super) fn member_at(&self, server: &str) -> Option<Target> {
        let ServerTarget {
            session, digests, ..
        } = self.target.clone();
        let member = Target::new(Endpoint::parse(server)?, session, digests, None);
        Some(member.with_token(self.token.clone()))
    }
}

fn read_token(name: &str, options: &ClientOptions) -> Option<AdminToken> {
    if TargetKind::of(name) != TargetKind::Config {
        return None;
    }
    let launch = Launch::direct(options.system_properties(), vec![name.to_owned()]);
    let config = Config::load(&launch.sources).ok()?;
    AdminToken::read(&config.data_dir.join(AdminToken::FILE_NAME)).ok()
}

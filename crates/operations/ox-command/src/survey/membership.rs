//! Reads an ensemble's membership from one of its servers.

use ox_client::Error;
use ox_proto::{Endpoint, ErrorCode};
use ox_txnlog::CallerError;

use crate::access::ServerTarget;
use crate::four_letter_word::query;
use crate::session;
use crate::srvr::SrvrResponse;
use crate::survey::config_znode::is_own_membership;

/// Returns the members of the ensemble that `server` belongs to, or `None` if it is standalone.
pub fn read_membership(
    server: &Endpoint,
    target: &ServerTarget,
) -> Result<Option<String>, CallerError> {
    let mut target = target.clone();
    target.servers.hosts = vec![server.to_string()];
    let tls = target.words.tls.as_ref();
    let znode = session::with_session(&target, async |client| match client.config(false).await {
        Err(Error::Server(ErrorCode::NoNode)) => Ok(None),
        read => Ok(Some(read?.data.unwrap_or_default())),
    })?;
    let srvr = query(server, "srvr", tls).unwrap_or_default();
    let conf = query(server, "conf", tls).unwrap_or_default();
    if let Some((_, members)) = conf.split_once("membership: \n") {
        return Ok(Some(members.trim_end().to_owned()));
    }
    if SrvrResponse::parse(&srvr).is_standalone() {
        return Ok(None);
    }
    let znode = znode.ok_or_else(|| {
        format!(
            "{server} has no /zookeeper/config, as before ZooKeeper 3.5; pass a member's zoo.cfg"
        )
    })?;
    let znode = String::from_utf8_lossy(&znode).into_owned();
    if !znode.contains("server.") {
        return Ok(None);
    }
    if session::block_on(is_own_membership(&znode, server, &srvr, tls.is_some()))? {
        Ok(Some(znode))
    } else {
        Err(format!(
            "{server} is not listed in its own /zookeeper/config, which may have been copied from \
             another ensemble. Pass a member's zoo.cfg or its own address, or add conf to \
             4lw.commands.whitelist"
        )
        .into())
    }
}

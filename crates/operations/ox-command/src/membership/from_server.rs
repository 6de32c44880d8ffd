//! Reads an ensemble's membership from one of its servers.

use std::io;

use ox_client::{Client, Error};
use ox_proto::{Endpoint, EnsembleConfig, ErrorCode};
use ox_txnlog::CallerError;

use crate::access::ServerTarget;
use crate::four_letter_word::query;
use crate::membership::config_znode::is_own_membership;
use crate::session;
use crate::srvr::SrvrResponse;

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
    if let Some(members) = membership_in_conf(&conf) {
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

/// Returns the value of `key` in the response to `conf`.
pub fn conf_value<'a>(conf: &'a str, key: &str) -> Option<&'a str> {
    conf.lines()
        .find_map(|line| line.strip_prefix(key)?.strip_prefix('='))
}

/// Returns the `server.N` lines in the response to `conf`, or `None` for a standalone server.
pub fn membership_in_conf(conf: &str) -> Option<&str> {
    Some(conf.split_once("membership: \n")?.1)
}

/// Parses `server.N` lines. Returns `None` if they are invalid, or if there are none.
pub fn parse_membership(text: &str) -> Option<EnsembleConfig> {
    let config = EnsembleConfig::parse(text).ok();
    config.filter(|config| !config.members.is_empty())
}

/// Reads `/zookeeper/config` from `server`, whose response to `srvr` is given, and closes the session.
/// Fails if the znode may list another ensemble.
pub async fn fetch_own_config(
    client: Client,
    server: &Endpoint,
    srvr: &str,
    uses_tls: bool,
) -> io::Result<String> {
    let config = client.config(false).await;
    // A failure to close is harmless, because the session expires anyway.
    let _ = client.close().await;
    let data = config.map_err(io::Error::other)?.data.unwrap_or_default();
    let text = String::from_utf8_lossy(&data).into_owned();
    if is_own_membership(&text, server, srvr, uses_tls).await {
        Ok(text)
    } else {
        Err(io::Error::other(
            "/zookeeper/config does not list this server",
        ))
    }
}

//! The core and the quorum transport tell each other about closed links, without waiting for a timeout.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ox_jute::Jute as _;
use ox_proto::{PacketType, QuorumPacket, Zxid};
use ox_server::{ConfigBuilder, Server, ServerMode};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use crate::embedded::TEST_TIMEOUT;
use crate::embedded::ensemble::{TestResult, reserve_port};

/// Starts two members whose link timeouts outlast the test. Returns the leader, its quorum address and
/// the follower.
async fn start_pair(dir: &Path) -> TestResult<(Server, SocketAddr, Server)> {
    let mut ports = Vec::new();
    for id in 1..=2 {
        ports.push((id, reserve_port()?, reserve_port()?));
    }
    let start = async |id: u8| {
        let builder = ConfigBuilder::new(dir.join(id.to_string())).server_id(id);
        let mut builder = builder
            .set_option("initLimit", 300)
            .set_option("syncLimit", 300);
        for (id, quorum, election) in &ports {
            builder = builder.add_member(*id, quorum.local_addr()?, election.local_addr()?.port());
        }
        TestResult::Ok(Server::start(builder.build()?).await?)
    };
    let (follower, leader) = (start(1).await?, start(2).await?);
    for (server, mode) in [
        (&leader, ServerMode::Leader),
        (&follower, ServerMode::Follower),
    ] {
        assert_eq!(
            timeout(TEST_TIMEOUT, server.wait_until_ready()).await??,
            mode
        );
    }
    Ok((leader, ports[1].1.local_addr()?, follower))
}

#[tokio::test]
async fn leader_closes_the_link_of_a_learner_without_an_id() -> TestResult {
    let data = tempfile::tempdir()?;
    let (leader, address, follower) = start_pair(data.path()).await?;
    let (mut link, mut packet) = (TcpStream::connect(address).await?, Vec::new());
    QuorumPacket::without_data(PacketType::FollowerInfo, Zxid::ZERO).encode(&mut packet);
    link.write_all(&packet).await?;
    assert_eq!(timeout(TEST_TIMEOUT, link.read(&mut [0])).await??, 0);
    assert_eq!(leader.mode(), Some(ServerMode::Leader));
    follower.shutdown().await?;
    Ok(leader.shutdown().await?)
}

#[tokio::test]
async fn follower_stops_serving_when_its_link_closes() -> TestResult {
    let data = tempfile::tempdir()?;
    let (leader, _, follower) = start_pair(data.path()).await?;
    leader.shutdown().await?;
    let stops_serving = async {
        while follower.mode().is_some() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(TEST_TIMEOUT, stops_serving).await?;
    Ok(follower.shutdown().await?)
}

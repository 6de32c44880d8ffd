//! How pods tell each other their stage: whoever connects gets four lines, and sends nothing.
//!
//! Invariant: an answer counts only if it is whole and names the pod that was asked, because a
//! pod's old address may be that of another ensemble's pod by now.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::stage::{Report, Stage};
use crate::container::failure::Failure;

const PATIENCE: Duration = Duration::from_secs(1);
const MAX_ANSWER: u64 = 512;

/// Answers from now on.
pub(super) fn answer(port: u16, host: &str, report: &watch::Sender<Report>) -> Result<(), Failure> {
    let anywhere: [SocketAddr; 2] = [
        (Ipv6Addr::UNSPECIFIED, port).into(),
        (Ipv4Addr::UNSPECIFIED, port).into(),
    ];
    let listener = TcpListener::bind(&anywhere[..])
        .and_then(|listener| {
            listener.set_nonblocking(true)?;
            tokio::net::TcpListener::from_std(listener)
        })
        .map_err(|error| Failure::Refused(format!("cannot open the port {port}: {error}")))?;
    let (host, report) = (host.to_owned(), report.subscribe());
    tokio::spawn(async move {
        loop {
            let Ok((mut stream, _)) = listener.accept().await else {
                sleep(PATIENCE).await;
                continue;
            };
            let text = encode(&host, *report.borrow());
            // It fits into the socket's buffer, and a pod that misses it asks again.
            let _ = stream.write_all(text.as_bytes()).await;
        }
    });
    Ok(())
}

/// Asks all pods at once.
pub(super) async fn ask(hosts: impl Iterator<Item = String>, port: u16) -> Vec<Option<Report>> {
    let ask = |host: String| async move {
        let stream = ox_net::connect(&format!("{host}:{port}")).await.ok()?;
        let mut text = String::new();
        stream
            .take(MAX_ANSWER)
            .read_to_string(&mut text)
            .await
            .ok()?;
        decode(&host, &text)
    };
    let tasks: Vec<_> = hosts
        .map(|host| tokio::spawn(timeout(PATIENCE, ask(host))))
        .collect();
    let mut reports = Vec::new();
    for task in tasks {
        reports.push(task.await.ok().and_then(Result::ok).flatten());
    }
    reports
}

fn encode(host: &str, report: Report) -> String {
    let stage = report
        .stage
        .map_or_else(|| "new".to_owned(), |stage| stage.to_string());
    format!(
        "{host}\n{stage}\nserves {}\nwanted {}\n",
        report.serves, report.wanted
    )
}

fn decode(host: &str, text: &str) -> Option<Report> {
    let (stage, rest) = text
        .strip_prefix(host)?
        .strip_prefix('\n')?
        .split_once("\nserves ")?;
    let (serves, wanted) = rest.split_once("\nwanted ")?;
    Some(Report {
        stage: if stage == "new" {
            None
        } else {
            Some(Stage::parse(stage)?)
        },
        serves: serves.parse().ok()?,
        wanted: wanted.strip_suffix('\n')?.parse().ok()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_answer_of_the_right_pod_counts() {
        for stage in [
            None,
            Some(Stage {
                number: 7,
                size: 13,
            }),
        ] {
            let report = Report {
                stage,
                serves: true,
                wanted: 15,
            };
            let text = encode("zk-10", report);
            assert_eq!(decode("zk-10", &text), Some(report));
            assert_eq!(decode("zk-1", &text), None);
            assert!((0..text.len()).all(|end| decode("zk-10", &text[..end]).is_none()));
        }
    }
}

//! The loads that need many sessions: sessions that come and go, and many watchers of one znode.

use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use ox_client::Servers;
use ox_jute::{Jute, decode, end_frame, start_frame};
use ox_proto::{
    AddWatchRequest, ConnectRequest, ConnectResponse, OpCode, ReplyHeader, RequestHeader,
    SessionId, SetDataRequest, Xid, Zxid,
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::Error;
use crate::load::{self, Outcome, Shape, histogram, record};

/// The znode that is watched.
const WATCHED: &str = crate::workload::LISTED.path;

/// A session that sends no pings, and so is good for less than its timeout.
pub(crate) struct Session {
    stream: BufReader<TcpStream>,
    frame: Vec<u8>,
}

impl Session {
    /// Longer than any frame that is expected here.
    const LONGEST: usize = 512;

    /// Opens a session on the server whose turn it is, with the longest timeout that it grants.
    pub(crate) async fn open(servers: &Servers, turn: usize) -> io::Result<Self> {
        let stream = TcpStream::connect(&servers.hosts[turn % servers.hosts.len()]).await?;
        stream.set_nodelay(true)?;
        let stream = BufReader::with_capacity(Self::LONGEST, stream);
        let mut session = Self {
            stream,
            frame: Vec::new(),
        };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: i32::MAX,
            session_id: SessionId::NONE,
            password: Some(vec![0; 16].into()),
            read_only: Some(false),
        };
        session.send(|out| request.encode(out)).await?;
        match session.receive::<ConnectResponse>().await?.timeout_ms {
            0 => Err(io::Error::other("it was refused")),
            _ => Ok(session),
        }
    }

    /// Leaves the session to its timeout. A reset frees the port at once.
    pub(crate) fn abandon(self) {
        let _ = self.stream.get_ref().set_zero_linger();
    }

    async fn close(mut self) -> io::Result<()> {
        self.ask(OpCode::CloseSession, |_| {}).await?;
        self.answer().await?;
        // The side that hangs up first cannot use its port for a minute. A reset is an end too.
        let _ = self.stream.read_to_end(&mut self.frame).await;
        Ok(())
    }

    async fn ask(&mut self, op: OpCode, body: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        let header = RequestHeader {
            xid: Xid(1),
            r#type: op.code(),
        };
        self.send(|out| {
            header.encode(out);
            body(out);
        })
        .await
    }

    /// Waits for a reply or an event.
    async fn answer(&mut self) -> io::Result<()> {
        match self.receive::<ReplyHeader>().await?.err {
            0 => Ok(()),
            error => Err(io::Error::other(format!("error {error}"))),
        }
    }

    async fn send(&mut self, write: impl FnOnce(&mut Vec<u8>)) -> io::Result<()> {
        self.frame.clear();
        let start = start_frame(&mut self.frame);
        write(&mut self.frame);
        end_frame(&mut self.frame, start);
        self.stream.write_all(&self.frame).await
    }

    async fn receive<T: Jute>(&mut self) -> io::Result<T> {
        let length = self.stream.read_u32().await? as usize;
        if Self::LONGEST < length {
            return Err(io::Error::other(format!("a frame of {length} bytes")));
        }
        self.frame.resize(length, 0);
        self.stream.read_exact(&mut self.frame).await?;
        decode(&self.frame).map_err(io::Error::other)
    }
}

/// Opens and closes sessions for a while. Both together are one operation.
pub(crate) async fn come_and_go(servers: &Servers, duration: Duration) -> Result<Outcome, Error> {
    let begun = Instant::now();
    let latencies = Rc::new(RefCell::new(histogram()));
    load::together(Shape::BUSY.connections, |turn| {
        let (servers, latencies) = (servers.clone(), Rc::clone(&latencies));
        async move {
            while begun.elapsed() < duration {
                let asked = Instant::now();
                let visit = async { Session::open(&servers, turn).await?.close().await };
                visit.await.map_err(Error::io("a session"))?;
                record(&mut latencies.borrow_mut(), asked.elapsed());
            }
            Ok(())
        }
    })
    .await?;
    Ok(Outcome::new(begun, latencies.replace(histogram())))
}

/// Opens so many sessions, and hands each to `keep`.
pub(crate) async fn open_many(
    servers: &Servers,
    count: usize,
    keep: impl Fn(Session) + Clone + 'static,
) -> Result<(), Error> {
    let next = Rc::new(Cell::new(0));
    load::together(Shape::BUSY.connections, |_| {
        let (servers, next, keep) = (servers.clone(), Rc::clone(&next), keep.clone());
        async move {
            while next.get() < count {
                let opened = Session::open(&servers, next.replace(next.get() + 1)).await;
                keep(opened.map_err(Error::io("a session"))?);
            }
            Ok(())
        }
    })
    .await
}

/// Sessions with a persistent watch on one znode, and one that sets it.
pub(crate) struct FanOut {
    writer: Session,
    watchers: Vec<Session>,
}

impl FanOut {
    pub(crate) async fn open(servers: &Servers, watchers: usize) -> Result<Self, Error> {
        let opened = Rc::new(RefCell::new(Vec::new()));
        let kept = Rc::clone(&opened);
        open_many(servers, watchers + 1, move |session| {
            kept.borrow_mut().push(session)
        })
        .await?;
        let mut watchers = opened.take();
        let writer = watchers.pop().expect("one more was opened");
        let request = AddWatchRequest {
            path: Some(WATCHED.into()),
            mode: 0,
        };
        let mut all = Self { writer, watchers };
        all.each(OpCode::AddWatch, |out| request.encode(out))
            .await?;
        Ok(all)
    }

    /// Sets the znode whenever all have heard of the last change. An event is an operation, and its
    /// latency begins with the request to set.
    pub(crate) async fn run(&mut self, duration: Duration) -> io::Result<Outcome> {
        let request = SetDataRequest {
            path: WATCHED.into(),
            data: None,
            version: -1,
        };
        let (begun, mut latencies) = (Instant::now(), histogram());
        while begun.elapsed() < duration {
            let asked = Instant::now();
            self.writer
                .ask(OpCode::SetData, |out| request.encode(out))
                .await?;
            for watcher in &mut self.watchers {
                watcher.answer().await?;
                record(&mut latencies, asked.elapsed());
            }
            self.writer.answer().await?;
        }
        Ok(Outcome::new(begun, latencies))
    }

    pub(crate) async fn close(mut self) -> Result<(), Error> {
        self.each(OpCode::CloseSession, |_| {}).await?;
        self.writer.close().await.map_err(Error::io("a session"))
    }

    /// Has every watcher ask the same.
    async fn each(&mut self, op: OpCode, body: impl Fn(&mut Vec<u8>)) -> Result<(), Error> {
        for watcher in &mut self.watchers {
            watcher
                .ask(op, &body)
                .await
                .map_err(Error::io("a watcher"))?;
        }
        for watcher in &mut self.watchers {
            watcher.answer().await.map_err(Error::io("a watcher"))?;
        }
        Ok(())
    }
}

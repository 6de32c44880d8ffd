//! What the clients do in each row of the benchmark, and the znodes that they need for it.

use std::cell::Cell;
use std::rc::Rc;

use bytes::BytesMut;
use ox_client::Servers;
use ox_proto::{OpCode, Xid};

use crate::Error;
use crate::load::{self, Shape};
use crate::template::{Numbers, Template};

/// Znodes with names that end in a number, below one parent.
pub(crate) struct Folder {
    pub(crate) path: &'static str,
    pub(crate) znodes: u64,
    /// Bytes of the data of each.
    pub(crate) length: usize,
}

pub(crate) const SMALL: Folder = Folder {
    path: "/bench",
    znodes: 10_000,
    length: 100,
};
pub(crate) const LARGE: Folder = Folder {
    path: "/large",
    znodes: 200,
    length: 10 << 10,
};
pub(crate) const LISTED: Folder = Folder {
    path: "/listed",
    znodes: 100,
    length: 100,
};
const CREATED: Folder = Folder {
    path: "/created",
    znodes: 0,
    length: 100,
};

const WIDTH: usize = 7;
const CREATED_WIDTH: usize = 10;

/// The sets in a multi.
pub(crate) const PARTS: usize = 8;

impl Folder {
    fn prefix(&self) -> String {
        format!("{}/n", self.path)
    }
}

/// The rows, in the order in which they run: those that leave a large tree come last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Workload {
    Get,
    Exists,
    Children,
    LargeGet,
    /// Nine gets for each set.
    Mix,
    Set,
    Multi,
    /// One connection with one request at a time.
    OneGet,
    OneSet,
    Sessions,
    FanOut,
    WideFanOut,
    LargeSet,
    /// Each is deleted by the next request, so that the memory lasts.
    LargeCreate,
    Delete,
    Create,
}

/// How clients bring a workload about.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Way {
    /// Connections that stay open send requests.
    Requests(Shape),
    /// Sessions are opened and closed.
    Sessions,
    /// So many clients watch a znode that one more sets.
    FanOut(usize),
}

impl Workload {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Get => "get",
            Self::Exists => "exists",
            Self::Children => "getChildren of 100",
            Self::LargeGet => "get of 10 KiB",
            Self::Mix => "90:10",
            Self::Set => "set",
            Self::Multi => "multi of 8",
            Self::OneGet => "1 x 1 get",
            Self::OneSet => "1 x 1 set",
            Self::Sessions => "session",
            Self::FanOut => "fan-out to 500",
            Self::WideFanOut => "fan-out to 5,000",
            Self::LargeSet => "set of 10 KiB",
            Self::LargeCreate => "create+del, 10 KiB",
            Self::Delete => "delete",
            Self::Create => "create",
        }
    }

    pub(crate) fn way(self) -> Way {
        match self {
            Self::Get
            | Self::Exists
            | Self::Children
            | Self::LargeGet
            | Self::Mix
            | Self::Set
            | Self::Multi
            | Self::LargeSet
            | Self::LargeCreate
            | Self::Delete
            | Self::Create => Way::Requests(Shape::BUSY),
            Self::OneGet | Self::OneSet => Way::Requests(Shape::LONE),
            Self::Sessions => Way::Sessions,
            Self::FanOut => Way::FanOut(500),
            Self::WideFanOut => Way::FanOut(5000),
        }
    }
}

/// The znodes of the workloads on some servers.
#[derive(Debug, Default)]
pub(crate) struct Znodes {
    /// The numbers of the next znode to be created, and of the next to be deleted.
    created: Cell<u64>,
    deleted: Cell<u64>,
    /// The number of the next large one.
    large: Cell<u64>,
}

impl Znodes {
    /// Creates them, and waits until all servers have them.
    pub(crate) async fn prepare(servers: &Servers) -> Result<Rc<Self>, Error> {
        for folder in [SMALL, LARGE, LISTED, CREATED] {
            load::folder(servers, folder.path).await?;
            let template = Template::create(&folder.prefix(), WIDTH, folder.length);
            load::fill(servers, template, folder.znodes).await?;
        }
        load::catch_up(servers).await?;
        Ok(Rc::default())
    }

    /// The requests of one connection. They end only when there is nothing left to delete.
    pub(crate) fn requests(
        self: &Rc<Self>,
        workload: Workload,
        seed: u64,
    ) -> impl FnMut(Xid, &mut BytesMut) -> bool + use<> {
        let folder = match workload {
            Workload::LargeGet | Workload::LargeSet | Workload::LargeCreate => LARGE,
            Workload::Create | Workload::Delete => CREATED,
            _ => SMALL,
        };
        let prefix = folder.prefix();
        let mut set = Template::set(&prefix, WIDTH, folder.length);
        let mut template = match workload {
            Workload::Get | Workload::OneGet | Workload::LargeGet | Workload::Mix => {
                Template::read(OpCode::GetData, &prefix, WIDTH)
            }
            Workload::Exists => Template::read(OpCode::Exists, &prefix, WIDTH),
            Workload::Children => Template::read(OpCode::GetChildren, LISTED.path, 0),
            Workload::Set | Workload::OneSet | Workload::LargeSet => set.clone(),
            Workload::Multi => Template::multi(&prefix, WIDTH, folder.length, PARTS),
            Workload::Create | Workload::LargeCreate => {
                Template::create(&prefix, CREATED_WIDTH, folder.length)
            }
            Workload::Delete => Template::delete(&prefix, CREATED_WIDTH),
            Workload::Sessions | Workload::FanOut | Workload::WideFanOut => {
                unreachable!("{workload:?} is not a row of requests")
            }
        };
        let (znodes, mut numbers) = (Rc::clone(self), Numbers::new(seed));
        let next = |number: &Cell<u64>| number.replace(number.get() + 1);
        let (mut delete, mut made) = (Template::delete(&prefix, CREATED_WIDTH), None);
        move |xid, out| {
            match workload {
                Workload::LargeCreate => match made.take() {
                    Some(number) => delete.write(xid, || number, out),
                    None => template.write(xid, || *made.insert(next(&znodes.large)), out),
                },
                Workload::Create => template.write(xid, || next(&znodes.created), out),
                Workload::Delete if znodes.deleted == znodes.created => return false,
                Workload::Delete => template.write(xid, || next(&znodes.deleted), out),
                Workload::Mix if numbers.below(10) == 0 => {
                    set.write(xid, || numbers.below(folder.znodes), out);
                }
                _ => template.write(xid, || numbers.below(folder.znodes), out),
            }
            true
        }
    }
}

//! The fault of one run in a search, and its name in reports and in `OXKEEPER_FAULT_POINT`.

use std::str::FromStr;
use std::{fmt, io};

use crate::error::fail_with_message;
use crate::fault_point::{Fault, FaultPoint};

/// A fault that can happen while a client sends no request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IdleFault {
    Disconnect,
    Expire,
}

impl IdleFault {
    pub(super) const ALL: [Self; 2] = [Self::Disconnect, Self::Expire];

    fn name(self) -> &'static str {
        match self {
            Self::Disconnect => "disconnect",
            Self::Expire => "expire",
        }
    }

    pub(super) fn describe(self) -> &'static str {
        match self {
            Self::Disconnect => "the connection was lost",
            Self::Expire => "the session expired",
        }
    }
}

impl From<Fault> for IdleFault {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::LoseRequest | Fault::LoseResponse => Self::Disconnect,
            Fault::Expire => Self::Expire,
        }
    }
}

#[derive(Clone, Copy)]
pub(super) enum PlannedFault {
    AtRequest(FaultPoint),
    /// A fault at an idle point, written as `idle-2:expire`. They are numbered from 1.
    Idle {
        number: usize,
        fault: IdleFault,
    },
}

impl FromStr for PlannedFault {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let Some(idle) = text.strip_prefix("idle-") else {
            return text.parse().map(Self::AtRequest);
        };
        if let Some((number, name)) = idle.split_once(':')
            && let Ok(number @ 1..) = number.parse::<usize>()
            && let Some(fault) = IdleFault::ALL
                .into_iter()
                .find(|fault| fault.name() == name)
        {
            return Ok(Self::Idle { number, fault });
        }
        fail_with_message(format!(
            "invalid idle point {text:?}; expected a value such as idle-1:disconnect or idle-1:expire"
        ))
    }
}

impl fmt::Display for PlannedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AtRequest(point) => write!(f, "{point}"),
            Self::Idle { number, fault } => write!(f, "idle-{number}:{}", fault.name()),
        }
    }
}

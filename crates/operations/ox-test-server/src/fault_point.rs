//! The faults that can happen at a request, and their names in commands and reports.

use std::str::FromStr;
use std::{fmt, io};

use crate::error::fail_with_message;

/// The highest request number that is counted.
pub(super) const MAX_REQUEST_NUMBER: usize = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    LoseRequest,
    LoseResponse,
    Expire,
}

impl Fault {
    pub(super) const ALL: [Self; 3] = [Self::LoseRequest, Self::LoseResponse, Self::Expire];

    fn name(self) -> &'static str {
        match self {
            Self::LoseRequest => "lose-request",
            Self::LoseResponse => "lose-response",
            Self::Expire => "expire",
        }
    }
}

impl FromStr for Fault {
    type Err = io::Error;

    fn from_str(name: &str) -> io::Result<Self> {
        match Self::ALL.into_iter().find(|fault| fault.name() == name) {
            Some(fault) => Ok(fault),
            None => fail_with_message(format!(
                "unknown fault {name:?}; expected lose-request, lose-response or expire"
            )),
        }
    }
}

/// A fault at one request, written as `3:lose-request`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FaultPoint {
    /// The number of the request, from 1.
    pub(super) request: usize,
    pub(super) fault: Fault,
}

impl FaultPoint {
    pub(super) fn parse(request: &str, fault: &str) -> io::Result<Self> {
        let Ok(number @ 1..=MAX_REQUEST_NUMBER) = request.parse() else {
            return fail_with_message(format!(
                "invalid request number {request:?}; expected 1 to {MAX_REQUEST_NUMBER}"
            ));
        };
        Ok(Self {
            request: number,
            fault: fault.parse()?,
        })
    }

    /// Describes what happened when the fault fired on `operation`.
    pub(super) fn describe(self, operation: &str) -> String {
        let request = format!("request {}, `{operation}`", self.request);
        match self.fault {
            Fault::LoseRequest => format!("{request}, was lost"),
            Fault::LoseResponse => format!("the response to {request}, was lost"),
            Fault::Expire => format!("the session expired before {request}"),
        }
    }
}

impl FromStr for FaultPoint {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        match text.split_once(':') {
            Some((request, fault)) => Self::parse(request, fault),
            None => fail_with_message(format!(
                "invalid fault point {text:?}; expected a value such as 3:lose-request"
            )),
        }
    }
}

impl fmt::Display for FaultPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.request, self.fault.name())
    }
}

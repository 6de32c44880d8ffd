//! Digest credentials for the commands that open a session.
//!
//! They are read from a file because command lines are visible to other users.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;

use bytes::Bytes;
use ox_txnlog::{CallerError, IoContext};

const MAX_AUTH_FILE_BYTES: usize = 64 << 10;

#[derive(clap::Args, Default)]
pub(crate) struct DigestAuth {
    /// Authenticate with the digest scheme. FILE contains one user:password per line; use
    /// /dev/stdin to read from standard input
    #[arg(long, value_name = "FILE")]
    digest_auth_file: Option<PathBuf>,
}

impl DigestAuth {
    /// Reads the `user:password` credentials from the digest auth file. Error messages never
    /// include the file's contents.
    pub(crate) fn read(&self) -> Result<Vec<Bytes>, CallerError> {
        let Some(path) = &self.digest_auth_file else {
            return Ok(Vec::new());
        };
        let file = File::open(path).io_context("read", path)?;
        let mut text = String::new();
        let read = file
            .take(MAX_AUTH_FILE_BYTES as u64 + 1)
            .read_to_string(&mut text);
        if read.io_context("read", path)? > MAX_AUTH_FILE_BYTES {
            return Err(format!(
                "the digest credentials file {} is larger than {MAX_AUTH_FILE_BYTES} bytes",
                path.display()
            )
            .into());
        }
        let lines = (1_u32..).zip(text.trim_start_matches('\u{feff}').lines());
        let mut credentials = Vec::new();
        for (number, line) in lines.filter(|(_, line)| !line.is_empty()) {
            if !line.contains(':') {
                return Err(format!("{}:{number}: expected user:password", path.display()).into());
            }
            credentials.push(Bytes::copy_from_slice(line.as_bytes()));
        }
        match credentials.is_empty() {
            true => Err(format!("{}: empty; expected user:password", path.display()).into()),
            false => Ok(credentials),
        }
    }
}

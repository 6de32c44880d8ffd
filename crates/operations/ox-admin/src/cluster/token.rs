//! The secret with which a caller proves that it can read a member's private files.
//!
//! Invariants: the token is new at every start, only its owner can read its file, and it is never
//! sent. A proof is an HMAC of one connection's challenge and one command, so it cannot be reused.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::Sha256;
use tokio::task::spawn_blocking;

const TOKEN_LEN: usize = 32;

pub(super) type Proof = [u8; 32];

/// The secret in a running server's token file.
#[derive(Clone)]
pub struct AdminToken([u8; TOKEN_LEN]);

impl AdminToken {
    /// The name of the token file in `dataDir`.
    pub const FILE_NAME: &str = "oxkeeper.token";

    /// Reads a token file.
    ///
    /// # Errors
    /// Fails if the file is unreadable or too short.
    pub fn read(path: &Path) -> io::Result<Self> {
        let mut token = [0; TOKEN_LEN];
        File::open(path)?.read_exact(&mut token)?;
        Ok(Self(token))
    }

    pub(super) fn prove(&self, challenge: &[u8], command: &[u8]) -> Proof {
        self.mac(challenge, command).finalize().into_bytes().into()
    }

    pub(super) fn is_valid_proof(&self, proof: &Proof, challenge: &[u8], command: &[u8]) -> bool {
        self.mac(challenge, command).verify_slice(proof).is_ok()
    }

    fn mac(&self, challenge: &[u8], command: &[u8]) -> Hmac<Sha256> {
        let mut mac = Hmac::new_from_slice(&self.0).expect("HMAC takes keys of any length");
        // The length keeps a hostile server from moving a command of its own into the challenge.
        mac.update(&(challenge.len() as u64).to_be_bytes());
        mac.update(challenge);
        mac.update(command);
        mac
    }

    fn write(&self, path: &Path) -> io::Result<()> {
        // An existing file may be a symbolic link, or open in another user's process.
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let mut options = File::options();
        let mut file = options
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        let written = match file.metadata()?.permissions().mode() & 0o077 {
            0 => file.write_all(&self.0),
            _ => Err(io::Error::other("the file system ignores file permissions")),
        };
        written.inspect_err(|_| drop(fs::remove_file(path)))
    }
}

/// A server's token file, which is deleted on drop.
pub(crate) struct TokenFile {
    token: AdminToken,
    path: PathBuf,
    is_written: bool,
    has_warned: bool,
}

impl TokenFile {
    /// Generates a token and tries to write it. The caller must have locked `data_dir`.
    pub(crate) async fn create(data_dir: &Path) -> Self {
        let mut file = Self {
            token: AdminToken(rand::random()),
            path: data_dir.join(AdminToken::FILE_NAME),
            is_written: false,
            has_warned: false,
        };
        file.ensure_written().await;
        file
    }

    pub(super) fn token(&self) -> &AdminToken {
        &self.token
    }

    /// Writes the file unless it was written earlier and still exists. Only the first of a series
    /// of failures is logged.
    pub(super) async fn ensure_written(&mut self) {
        let (token, path, is_written) = (self.token.clone(), self.path.clone(), self.is_written);
        let written = spawn_blocking(move || {
            if is_written && path.exists() {
                Ok(())
            } else {
                token.write(&path)
            }
        });
        let written = written.await;
        match written.unwrap_or_else(|error| Err(error.into())) {
            Ok(()) => (self.is_written, self.has_warned) = (true, false),
            Err(error) if !self.has_warned => {
                self.has_warned = true;
                tracing::warn!(
                    "cannot write {}: {error}; 'oxkeeper cluster' requires superuser credentials \
                     until a retry succeeds",
                    self.path.display()
                );
            }
            Err(_) => {}
        }
    }
}

impl Drop for TokenFile {
    fn drop(&mut self) {
        if self.is_written {
            // A leftover token is invalid, and the next start replaces it.
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proof_is_bound_to_token_challenge_and_command() {
        let token = AdminToken([1; TOKEN_LEN]);
        let proof = token.prove(b"challenge", b"command");
        assert!(token.is_valid_proof(&proof, b"challenge", b"command"));
        assert!(!token.is_valid_proof(&proof, b"Challenge", b"command"));
        assert!(!token.is_valid_proof(&proof, b"challenge", b"Command"));
        assert!(!token.is_valid_proof(&proof, b"challengecom", b"mand"));
        assert!(!AdminToken([2; TOKEN_LEN]).is_valid_proof(&proof, b"challenge", b"command"));
    }

    #[tokio::test]
    async fn token_file_is_private_and_replaces_a_symbolic_link() {
        let dir = tempfile::tempdir().unwrap();
        let (path, other) = (dir.path().join(AdminToken::FILE_NAME), dir.path().join("x"));
        fs::write(&other, "kept").unwrap();
        std::os::unix::fs::symlink(&other, &path).unwrap();
        let file = TokenFile::create(dir.path()).await;
        assert_eq!(fs::read(&other).unwrap(), b"kept");
        let mode = fs::symlink_metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        assert_eq!(AdminToken::read(&path).unwrap().0, file.token.0);
        drop(file);
        assert!(!path.exists());
    }

    #[tokio::test]
    async fn deleted_file_is_rewritten() {
        let dir = tempfile::tempdir().unwrap();
        let mut file = TokenFile::create(dir.path()).await;
        fs::remove_file(&file.path).unwrap();
        file.ensure_written().await;
        assert_eq!(AdminToken::read(&file.path).unwrap().0, file.token.0);
    }

    #[tokio::test]
    async fn failed_write_is_retried() {
        let dir = tempfile::tempdir().unwrap();
        let data_dir = dir.path().join("later");
        let mut file = TokenFile::create(&data_dir).await;
        fs::create_dir(&data_dir).unwrap();
        file.ensure_written().await;
        assert_eq!(AdminToken::read(&file.path).unwrap().0, file.token.0);
    }
}

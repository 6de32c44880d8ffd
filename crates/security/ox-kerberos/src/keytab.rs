//! Keytab files, which hold the long-term keys of principals.
//!
//! Invariant: a replaced file is reloaded on its next use. If it cannot be read, the previously
//! loaded keys stay in use. Source: version 2 of MIT's file format.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::crypto::{EncType, KerberosKey, KeyUsage, SecretBytes};
use crate::file::{self, FieldReader};
use crate::messages::EncryptedData;
use crate::{Error, Principal, RealmConfig, codes};

const KEYTAB_MAGIC: u16 = 0x0502;

/// The maximum number of entries listed in an error message.
const MAX_LISTED_ENTRIES: usize = 12;

/// The entries of a keytab, sorted by key version, newest first.
#[derive(Debug)]
pub struct Keytab(pub(crate) Vec<KeytabEntry>);

#[derive(Debug)]
pub(crate) struct KeytabEntry {
    pub(crate) principal: Principal,
    pub(crate) version: u32,
    pub(crate) kind: i32,
    /// The key, or `None` if its encryption type is not supported.
    pub(crate) key: Option<KerberosKey>,
}

impl Keytab {
    /// Parses a keytab.
    ///
    /// # Errors
    /// Fails if the data is corrupt or not a keytab.
    pub fn parse(bytes: &[u8]) -> Result<Self, Error> {
        let mut fields = FieldReader(bytes);
        if fields.read_u16() != Some(KEYTAB_MAGIC) {
            return Err(Error::malformed("keytab", "bad magic number"));
        }
        let mut entries = Vec::new();
        while !fields.0.is_empty() {
            let at = bytes.len() - fields.0.len();
            let corrupt = || Error::malformed("keytab", format!("corrupt entry at byte {at}"));
            let length = fields.read_u32().ok_or_else(corrupt)?.cast_signed();
            let record = fields
                .read_bytes(length.unsigned_abs())
                .ok_or_else(corrupt)?;
            match length {
                0 => break,
                1.. => entries.push(parse_entry(FieldReader(record)).ok_or_else(corrupt)?),
                // A hole left by a deleted entry.
                _ => {}
            }
        }
        entries.sort_by_key(|entry| std::cmp::Reverse(entry.version));
        Ok(Self(entries))
    }

    pub fn principals(&self) -> BTreeSet<&Principal> {
        self.0.iter().map(|entry| &entry.principal).collect()
    }

    /// Checks that the keytab contains a usable key for `principal`.
    ///
    /// # Errors
    /// Fails if the principal has no key of a supported and permitted encryption type.
    pub fn ensure_usable_key(
        &self,
        principal: &Principal,
        realms: &RealmConfig,
    ) -> Result<(), Error> {
        if self
            .keys_for_principal(principal)
            .any(|key| realms.permitted.contains(&key.enc_type()))
        {
            return Ok(());
        }
        let wanted = match self.keys_for_principal(principal).next() {
            Some(_) => "key allowed by permitted_enctypes",
            None => "AES key",
        };
        let detail = format!(
            "no {wanted} for {principal}; {}",
            self.describe_entries(principal)
        );
        Err(Error::protocol(codes::NO_KEY, detail))
    }

    fn entries_for_principal(&self, principal: &Principal) -> impl Iterator<Item = &KeytabEntry> {
        self.0
            .iter()
            .filter(|entry| entry.principal.eq_ignore_case(principal))
    }

    pub(crate) fn keys_for_principal(
        &self,
        principal: &Principal,
    ) -> impl Iterator<Item = &KerberosKey> {
        self.entries_for_principal(principal)
            .filter_map(|entry| entry.key.as_ref())
    }

    /// Decrypts data that a KDC encrypted for `principal`. Every key version is tried, because a
    /// keytab generated from a password often stores the correct key under the wrong key version
    /// number (kvno).
    pub(crate) fn decrypt(
        &self,
        principal: &Principal,
        enc_part: &EncryptedData,
        usage: KeyUsage,
    ) -> Result<SecretBytes, Error> {
        if let Some(plain) = self
            .keys_for_principal(principal)
            .find_map(|key| enc_part.decrypt(key, usage))
        {
            return Ok(plain);
        }
        let of_type = || {
            self.entries_for_principal(principal)
                .filter(|entry| entry.kind == enc_part.etype)
        };
        let is_match = |entry: &KeytabEntry| {
            enc_part
                .kvno
                .is_none_or(|kvno| kvno == i64::from(entry.version))
        };
        let code = match of_type().next() {
            None => codes::NO_KEY,
            Some(_) if of_type().any(is_match) => codes::BAD_INTEGRITY,
            Some(_) => codes::BAD_KEY_VERSION,
        };
        let version = enc_part.kvno.map(|kvno| format!("kvno {kvno} "));
        let detail = format!(
            "no key of {principal} can decrypt data encrypted with {}{}; {}",
            version.unwrap_or_default(),
            EncType::name_for_etype(enc_part.etype),
            self.describe_entries(principal),
        );
        Err(Error::protocol(code, detail))
    }

    /// Describes the principal's keys for use in an error message. If the principal has no keys,
    /// lists all principals in the keytab instead.
    fn describe_entries(&self, principal: &Principal) -> String {
        let named = |entry: &KeytabEntry| {
            format!(
                "kvno {} {}",
                entry.version,
                EncType::name_for_etype(entry.kind)
            )
        };
        let mut found: Vec<_> = self.entries_for_principal(principal).map(named).collect();
        if found.is_empty() {
            found.extend(self.principals().iter().map(ToString::to_string));
        }
        match found.len() {
            0 => "the keytab is empty".to_owned(),
            1..=MAX_LISTED_ENTRIES => format!("the keytab has {}", found.join(", ")),
            _ => format!(
                "the keytab has {} and more",
                found[..MAX_LISTED_ENTRIES].join(", ")
            ),
        }
    }
}

fn parse_entry(mut fields: FieldReader<'_>) -> Option<KeytabEntry> {
    let (count, realm) = (fields.read_u16()?, fields.read_u16_prefixed_bytes()?);
    let parts: Vec<_> = (0..count)
        .map(|_| fields.read_u16_prefixed_bytes())
        .collect::<Option<_>>()?;
    let (_name_type, _written) = (fields.read_u32()?, fields.read_u32()?);
    let short_version = fields.read_bytes(1)?[0];
    let (kind, key) = (fields.read_u16()?.into(), fields.read_u16_prefixed_bytes()?);
    let version = fields.read_u32().filter(|version| *version != 0);
    Some(KeytabEntry {
        principal: Principal::from_bytes(parts, realm).ok()?,
        version: version.unwrap_or(short_version.into()),
        kind,
        key: KerberosKey::new(kind, key).ok(),
    })
}

/// A keytab that is reloaded when its file changes.
#[derive(Debug)]
pub struct KeytabFile {
    path: PathBuf,
    read: Mutex<(Option<FileStamp>, Arc<Keytab>)>,
}

/// File metadata that changes when the file is written, replaced or given new permissions.
type FileStamp = (u64, u64, i64, i64);

impl KeytabFile {
    /// Loads a keytab file.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed.
    pub fn open(path: PathBuf) -> Result<Self, Error> {
        let read = Mutex::new((read_file_stamp(&path), load(&path)?));
        Ok(Self { path, read })
    }

    /// Wraps an in-memory keytab, which is never reloaded.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn in_memory(keytab: Keytab) -> Self {
        Self {
            path: PathBuf::new(),
            read: Mutex::new((None, Arc::new(keytab))),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn get_or_reload(&self) -> Arc<Keytab> {
        let mut read = self.read.lock();
        let stamp = read_file_stamp(&self.path);
        if read.0 != stamp {
            match load(&self.path) {
                Ok(keytab) => {
                    tracing::info!("reloaded keytab {}", self.path.display());
                    *read = (stamp, keytab);
                }
                Err(error) => {
                    tracing::warn!("cannot reload the keytab; keeping the previous keys: {error}")
                }
            }
        }
        Arc::clone(&read.1)
    }
}

fn read_file_stamp(path: &Path) -> Option<FileStamp> {
    let file = path.metadata().ok()?;
    Some((file.ino(), file.len(), file.ctime(), file.ctime_nsec()))
}

fn load(path: &Path) -> Result<Arc<Keytab>, Error> {
    let keytab = Keytab::parse(&file::read(path)?);
    keytab
        .map(Arc::new)
        .map_err(|error| Error::in_file(path, error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    #[test]
    fn keys_of_unpermitted_types_are_ignored() {
        let (acceptor, mut realms) = (testing::make_acceptor(), RealmConfig::default());
        let keytab = acceptor.keytab.get_or_reload();
        keytab
            .ensure_usable_key(&acceptor.service, &realms)
            .unwrap();
        realms.permitted = vec![EncType::Aes256Sha2];
        let error = keytab
            .ensure_usable_key(&acceptor.service, &realms)
            .unwrap_err();
        assert!(error.to_string().contains("permitted_enctypes"), "{error}");
    }
}

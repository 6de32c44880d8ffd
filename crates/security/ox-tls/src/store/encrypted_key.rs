//! Decrypts PKCS #8 private keys, and other data that is encrypted with the same schemes.
//!
//! Invariant: every scheme that the JDK can decrypt is supported, including obsolete ones, because
//! Apache ZooKeeper on Java 17 reads only those. Source: RFC 8018, RFC 7292 appendices B and C.

use aes::{Aes128, Aes256};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use der::asn1::{Any, ObjectIdentifier, OctetString};
use der::{Decode as _, Encode as _, Sequence};
use des::{Des, TdesEde3};
use md5::{Digest as _, Md5};
use pkcs8::PrivateKeyInfoRef;
use pkcs8::pkcs5::EncryptionScheme;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use rc2::Rc2;
use rc4::{Rc4, StreamCipher as _};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use sha1::Sha1;
use sha2::{Sha512_224, Sha512_256};
use zeroize::Zeroizing;

use super::entry::StoreErrorKind;
use crate::Secret;

/// Bounds the time that a corrupt file can take. The JDK has the same limit for key stores.
const MAX_ITERATIONS: u32 = 5_000_000;

type Plaintext = Zeroizing<Vec<u8>>;

/// Decrypts data with a key and an IV. Returns `None` if the padding is invalid.
type DecryptFn = fn(&[u8], &[u8], &[u8]) -> Option<Plaintext>;

#[derive(Sequence)]
struct EncryptedKey {
    scheme: Algorithm,
    data: OctetString,
}

#[derive(Sequence)]
pub(super) struct Algorithm {
    pub(super) id: ObjectIdentifier,
    pub(super) parameters: Option<Any>,
}

impl Algorithm {
    fn decode_parameters<T>(&self) -> Result<T, StoreErrorKind>
    where
        T: for<'a> der::Choice<'a> + for<'a> der::DecodeValue<'a, Error = der::Error>,
    {
        let parameters = self.parameters.as_ref();
        let parameters = parameters.ok_or_else(|| malformed("the encryption has no parameters"))?;
        parameters.decode_as().map_err(malformed)
    }
}

#[derive(Sequence)]
struct Pbes2Parameters {
    derivation: Algorithm,
    cipher: Algorithm,
}

/// The parameters of a key derivation. Only PBKDF2 has the optional ones.
#[derive(Sequence)]
struct Derivation {
    salt: OctetString,
    iterations: u32,
    key_len: Option<u32>,
    function: Option<Algorithm>,
}

impl Derivation {
    fn decode(algorithm: &Algorithm) -> Result<Self, StoreErrorKind> {
        let derivation: Self = algorithm.decode_parameters()?;
        let count = derivation.iterations;
        if !(1..=MAX_ITERATIONS).contains(&count) {
            return Err(StoreErrorKind::Unusable(format!(
                "the key's iteration count is {count}; expected 1 to {MAX_ITERATIONS}"
            )));
        }
        Ok(derivation)
    }
}

/// Returns whether `der` has the structure of an encrypted key.
pub(super) fn is_encrypted(der: &[u8]) -> bool {
    EncryptedKey::from_der(der).is_ok()
}

pub(super) fn decrypt(
    der: &[u8],
    password: &Secret,
) -> Result<PrivateKeyDer<'static>, StoreErrorKind> {
    let EncryptedKey { scheme, data } = EncryptedKey::from_der(der).map_err(malformed)?;
    let plaintext = decrypt_data(&scheme, password.reveal(), data.as_bytes())?;
    // A wrong password can yield valid padding, and RC4 has none.
    let key = plaintext.filter(|key| PrivateKeyInfoRef::from_der(key).is_ok());
    let key = key.ok_or(StoreErrorKind::Password)?;
    Ok(PrivatePkcs8KeyDer::from(key.to_vec()).into())
}

/// Decrypts `data`. Returns `None` if its padding is invalid.
pub(super) fn decrypt_data(
    scheme: &Algorithm,
    password: &str,
    data: &[u8],
) -> Result<Option<Plaintext>, StoreErrorKind> {
    let pkcs12 = |key_len, cipher| -> Result<_, StoreErrorKind> {
        let derivation = Derivation::decode(scheme)?;
        Ok(decrypt_pkcs12(&derivation, key_len, cipher, password, data))
    };
    Ok(match scheme.id.to_string().as_str() {
        "1.2.840.113549.1.5.3" => decrypt_md5_des(&Derivation::decode(scheme)?, password, data),
        "1.2.840.113549.1.5.13" => decrypt_pbes2(scheme, password, data)?,
        "1.2.840.113549.1.12.1.1" => pkcs12(16, decrypt_rc4)?,
        "1.2.840.113549.1.12.1.2" => pkcs12(5, decrypt_rc4)?,
        "1.2.840.113549.1.12.1.3" => pkcs12(24, decrypt_cbc::<TdesEde3>)?,
        "1.2.840.113549.1.12.1.5" => pkcs12(16, decrypt_cbc::<Rc2>)?,
        "1.2.840.113549.1.12.1.6" => pkcs12(5, decrypt_cbc::<Rc2>)?,
        other => return Err(unsupported(other)),
    })
}

fn decrypt_md5_des(derivation: &Derivation, password: &str, data: &[u8]) -> Option<Plaintext> {
    let first = Md5::new()
        .chain_update(password)
        .chain_update(derivation.salt.as_bytes());
    let derived = (1..derivation.iterations).fold(first.finalize(), |hash, _| Md5::digest(hash));
    let (key, iv) = derived.split_at(8);
    decrypt_cbc::<Des>(key, iv, data)
}

fn decrypt_pkcs12(
    derivation: &Derivation,
    key_len: usize,
    cipher: DecryptFn,
    password: &str,
    data: &[u8],
) -> Option<Plaintext> {
    let (salt, rounds) = (derivation.salt.as_bytes(), derivation.iterations);
    let derive = |purpose, len| {
        let derived = derive_key_utf8::<Sha1>(password, salt, purpose, rounds.cast_signed(), len);
        derived.ok().map(Zeroizing::new)
    };
    let key = derive(Pkcs12KeyType::EncryptionKey, key_len)?;
    cipher(&key, &derive(Pkcs12KeyType::Iv, 8)?, data)
}

/// Derives a key from a password, a salt and an iteration count.
type DeriveFn = fn(&[u8], &[u8], u32, &mut [u8]);

/// Leaves PBES2 to the pkcs5 crate, except with the two hash functions that it lacks.
fn decrypt_pbes2(
    scheme: &Algorithm,
    password: &str,
    data: &[u8],
) -> Result<Option<Plaintext>, StoreErrorKind> {
    const PBKDF2: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.5.12");
    let Pbes2Parameters { derivation, cipher } = scheme.decode_parameters()?;
    let derivation = (derivation.id == PBKDF2).then(|| Derivation::decode(&derivation));
    let derivation = derivation.transpose()?;
    let function = derivation.as_ref().and_then(|it| it.function.as_ref());
    let derive: Option<DeriveFn> = match function.map(|function| function.id.to_string()).as_deref()
    {
        Some("1.2.840.113549.2.12") => Some(pbkdf2::pbkdf2_hmac::<Sha512_224>),
        Some("1.2.840.113549.2.13") => Some(pbkdf2::pbkdf2_hmac::<Sha512_256>),
        _ => None,
    };
    let Some((derive, derivation)) = derive.zip(derivation) else {
        let der = scheme.to_der().map_err(malformed)?;
        super::scrypt::check_parameters(&der)?;
        let scheme = EncryptionScheme::from_der(&der).map_err(malformed)?;
        return Ok(scheme.decrypt(password, data).ok().map(Zeroizing::new));
    };
    let (key_len, decrypt): (usize, DecryptFn) = match cipher.id.to_string().as_str() {
        "2.16.840.1.101.3.4.1.2" => (16, decrypt_cbc::<Aes128>),
        "2.16.840.1.101.3.4.1.42" => (32, decrypt_cbc::<Aes256>),
        other => return Err(unsupported(other)),
    };
    let iv: OctetString = cipher.decode_parameters()?;
    let mut key = Zeroizing::new(vec![0; key_len]);
    let salt = derivation.salt.as_bytes();
    derive(password.as_bytes(), salt, derivation.iterations, &mut key);
    Ok(decrypt(&key, iv.as_bytes(), data))
}

fn decrypt_cbc<C: KeyInit + BlockCipherDecrypt>(
    key: &[u8],
    iv: &[u8],
    data: &[u8],
) -> Option<Plaintext> {
    let mode = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    let plaintext = mode.decrypt_padded_vec::<Pkcs7>(data);
    plaintext.ok().map(Zeroizing::new)
}

fn decrypt_rc4(key: &[u8], _iv: &[u8], data: &[u8]) -> Option<Plaintext> {
    let mut plaintext = Zeroizing::new(data.to_vec());
    let mut cipher = Rc4::new_from_slice(key).ok()?;
    cipher.apply_keystream(&mut plaintext);
    Some(plaintext)
}

fn malformed(reason: impl std::fmt::Display) -> StoreErrorKind {
    StoreErrorKind::malformed("PEM", reason)
}

fn unsupported(algorithm: &str) -> StoreErrorKind {
    StoreErrorKind::Unusable(format!(
        "the key is encrypted with the unsupported algorithm {algorithm}; convert it with openssl \
         pkcs8 -topk8"
    ))
}

//! Key derivation, encryption and checksums for the four AES encryption types.
//!
//! Invariant: plaintext is returned only after its checksum has been verified in constant time.
//! Source: RFC 3961 5.1 and 5.3, RFC 3962, RFC 8009.

use std::fmt;

use aes::cipher::consts::U16;
use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, InnerIvInit, KeyInit};
use aes::{Aes128, Aes256, Block};
use cts::{CbcCs3, Decrypt as _, Encrypt as _};
use hmac::{Hmac, Mac};
use sha1::Sha1;
use sha2::{Sha256, Sha384};
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

use crate::{Error, codes};

const BLOCK_LEN: usize = 16;

/// The constant that is appended to the key usage number to derive the checksum key.
const CHECKSUM_KEY_DERIVATION_BYTE: u8 = 0x99;
const ENCRYPTION_KEY_DERIVATION_BYTE: u8 = 0xaa;
const INTEGRITY_KEY_DERIVATION_BYTE: u8 = 0x55;

/// A byte buffer that is zeroed on drop.
pub(crate) type SecretBytes = Zeroizing<Vec<u8>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EncType {
    Aes128Sha1 = 17,
    Aes256Sha1 = 18,
    Aes128Sha2 = 19,
    Aes256Sha2 = 20,
}

impl EncType {
    /// All supported encryption types, in the preference order of MIT Kerberos and the JDK.
    pub(crate) const ALL: [Self; 4] = [
        Self::Aes256Sha1,
        Self::Aes128Sha1,
        Self::Aes256Sha2,
        Self::Aes128Sha2,
    ];

    pub(crate) fn from_etype_number(number: i32) -> Result<Self, Error> {
        let known = Self::ALL
            .into_iter()
            .find(|known| known.etype_number() == number);
        known.ok_or_else(|| {
            let detail = format!(
                "{}; give the principal AES keys, and in Active Directory set \
                 msDS-SupportedEncryptionTypes=24 on its account",
                Self::name_for_etype(number)
            );
            Error::protocol(codes::UNSUPPORTED_ENCRYPTION, detail)
        })
    }

    pub(crate) fn etype_number(self) -> i32 {
        self as i32
    }

    /// Returns the name that `klist -e` prints for an encryption type, even an unsupported one.
    pub(crate) fn name_for_etype(number: i32) -> String {
        let name = match number {
            1..=3 => "des-cbc",
            16 => "des3-cbc-sha1",
            17 => "aes128-cts-hmac-sha1-96",
            18 => "aes256-cts-hmac-sha1-96",
            19 => "aes128-cts-hmac-sha256-128",
            20 => "aes256-cts-hmac-sha384-192",
            23 => "arcfour-hmac",
            25 => "camellia128-cts-cmac",
            26 => "camellia256-cts-cmac",
            _ => return format!("type {number}"),
        };
        name.to_owned()
    }

    pub(crate) fn checksum_type(self) -> i32 {
        match self {
            Self::Aes128Sha1 => 15,
            Self::Aes256Sha1 => 16,
            Self::Aes128Sha2 => 19,
            Self::Aes256Sha2 => 20,
        }
    }

    pub(crate) fn checksum_length(self) -> u8 {
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => 12,
            Self::Aes128Sha2 => 16,
            Self::Aes256Sha2 => 24,
        }
    }

    pub(crate) fn key_length(self) -> u8 {
        match self {
            Self::Aes128Sha1 | Self::Aes128Sha2 => 16,
            Self::Aes256Sha1 | Self::Aes256Sha2 => 32,
        }
    }

    fn is_sha1(self) -> bool {
        matches!(self, Self::Aes128Sha1 | Self::Aes256Sha1)
    }

    /// Returns the HMAC of the concatenated `parts`, truncated to `length` bytes.
    fn compute_truncated_hmac(self, key: &[u8], parts: &[&[u8]], length: u8) -> Vec<u8> {
        fn compute_mac<M: Mac + KeyInit>(key: &[u8], parts: &[&[u8]], length: u8) -> Vec<u8> {
            let mut mac = M::new_from_slice(key).expect("HMAC takes keys of any length");
            parts.iter().for_each(|part| mac.update(part));
            mac.finalize().as_bytes()[..length.into()].to_vec()
        }
        match self {
            Self::Aes128Sha1 | Self::Aes256Sha1 => compute_mac::<Hmac<Sha1>>(key, parts, length),
            Self::Aes128Sha2 => compute_mac::<Hmac<Sha256>>(key, parts, length),
            Self::Aes256Sha2 => compute_mac::<Hmac<Sha384>>(key, parts, length),
        }
    }
}

/// Kerberos key usage numbers. A separate key is derived for each usage (RFC 4120 7.5.1, RFC 4121
/// 2).
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeyUsage {
    Timestamp = 1,
    Ticket = 2,
    AsReply = 3,
    TgsChecksum = 6,
    TgsAuthenticator = 7,
    TgsReply = 8,
    Authenticator = 11,
    ApReply = 12,
    AcceptorWrap = 22,
    InitiatorWrap = 24,
}

/// An encryption key whose length is valid for its type.
#[derive(Clone)]
pub(crate) struct KerberosKey {
    kind: EncType,
    bytes: SecretBytes,
}

impl fmt::Debug for KerberosKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({:?})", self.kind)
    }
}

impl KerberosKey {
    pub(crate) fn new(kind: i32, bytes: &[u8]) -> Result<Self, Error> {
        let kind = EncType::from_etype_number(kind)?;
        if bytes.len() != usize::from(kind.key_length()) {
            return Err(Error::malformed(
                "key",
                "wrong length for its encryption type",
            ));
        }
        let bytes = bytes.to_vec().into();
        Ok(Self { kind, bytes })
    }

    pub(crate) fn generate_random(enc_type: EncType) -> Self {
        let mut bytes = SecretBytes::new(vec![0; enc_type.key_length().into()]);
        rand::fill(&mut bytes[..]);
        Self {
            kind: enc_type,
            bytes,
        }
    }

    pub(crate) fn enc_type(&self) -> EncType {
        self.kind
    }

    pub(crate) fn expose_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn compute_checksum(&self, usage: KeyUsage, parts: &[&[u8]]) -> Vec<u8> {
        let key = self.derive_key(usage, CHECKSUM_KEY_DERIVATION_BYTE);
        self.kind
            .compute_truncated_hmac(&key, parts, self.kind.checksum_length())
    }

    pub(crate) fn encrypt(&self, usage: KeyUsage, plaintext: &[u8]) -> Vec<u8> {
        self.encrypt_with_confounder(usage, &rand::random(), plaintext)
    }

    fn encrypt_with_confounder(
        &self,
        usage: KeyUsage,
        confounder: &[u8; BLOCK_LEN],
        plaintext: &[u8],
    ) -> Vec<u8> {
        let plaintext = SecretBytes::new([confounder, plaintext].concat());
        let mut ciphertext = plaintext.to_vec();
        apply_aes_cts(
            &self.derive_key(usage, ENCRYPTION_KEY_DERIVATION_BYTE),
            CipherDirection::Encrypt,
            &mut ciphertext,
        );
        ciphertext.extend(self.compute_integrity_tag(usage, &plaintext, &ciphertext));
        ciphertext
    }

    /// Decrypts and verifies a message. Returns `None` if it was modified, or encrypted with
    /// another key or usage.
    pub(crate) fn decrypt(&self, usage: KeyUsage, ciphertext: &[u8]) -> Option<SecretBytes> {
        let length = ciphertext
            .len()
            .checked_sub(self.kind.checksum_length().into());
        let (encrypted, checksum) =
            ciphertext.split_at(length.filter(|length| BLOCK_LEN <= *length)?);
        let mut plain = SecretBytes::new(encrypted.to_vec());
        apply_aes_cts(
            &self.derive_key(usage, ENCRYPTION_KEY_DERIVATION_BYTE),
            CipherDirection::Decrypt,
            &mut plain,
        );
        let is_intact = self
            .compute_integrity_tag(usage, &plain, encrypted)
            .ct_eq(checksum);
        plain.drain(..BLOCK_LEN);
        bool::from(is_intact).then_some(plain)
    }

    fn compute_integrity_tag(
        &self,
        usage: KeyUsage,
        plaintext: &[u8],
        encrypted: &[u8],
    ) -> Vec<u8> {
        let (key, length) = (
            self.derive_key(usage, INTEGRITY_KEY_DERIVATION_BYTE),
            self.kind.checksum_length(),
        );
        if self.kind.is_sha1() {
            self.kind.compute_truncated_hmac(&key, &[plaintext], length)
        } else {
            self.kind
                .compute_truncated_hmac(&key, &[&[0; BLOCK_LEN], encrypted], length)
        }
    }

    fn derive_key(&self, usage: KeyUsage, purpose: u8) -> SecretBytes {
        let label = [0, 0, 0, usage as u8, purpose];
        if self.kind.is_sha1() {
            return self.derive_key_rfc3961(&label);
        }
        let length = match purpose {
            ENCRYPTION_KEY_DERIVATION_BYTE => self.kind.key_length(),
            _ => self.kind.checksum_length(),
        };
        let bits = (8 * u32::from(length)).to_be_bytes();
        let parts: [&[u8]; 4] = [&1_u32.to_be_bytes(), &label, &[0], &bits];
        self.kind
            .compute_truncated_hmac(&self.bytes, &parts, length)
            .into()
    }

    /// Derives a key with the `DK` function of RFC 3961.
    fn derive_key_rfc3961(&self, label: &[u8]) -> SecretBytes {
        let mut block = Zeroizing::new(n_fold(label));
        let mut derive_key = SecretBytes::new(Vec::with_capacity(self.bytes.len()));
        while derive_key.len() < self.bytes.len() {
            apply_aes_cts(&self.bytes, CipherDirection::Encrypt, &mut block[..]);
            derive_key.extend_from_slice(&block[..]);
        }
        derive_key
    }
}

/// Computes the `n-fold` function of RFC 3961 for one cipher block. The input is repeated until it
/// fills a whole number of blocks, with each copy rotated by 13 more bits. The blocks are then
/// added with end-around carry.
fn n_fold(label: &[u8]) -> [u8; BLOCK_LEN] {
    let bits = 8 * label.len();
    let bit = |at: usize| {
        let from = (at + bits - 13 * (at / bits) % bits) % bits;
        u128::from(label[from / 8] >> (7 - from % 8) & 1)
    };
    let (mut sum, mut done) = (0_u128, 0);
    while done == 0 || done % bits != 0 {
        let block = (done..done + 8 * BLOCK_LEN).fold(0, |block, at| block << 1 | bit(at));
        let (low, carry) = sum.overflowing_add(block);
        sum = low + u128::from(carry);
        done += 8 * BLOCK_LEN;
    }
    sum.to_be_bytes()
}

#[derive(Clone, Copy)]
enum CipherDirection {
    Encrypt,
    Decrypt,
}

/// Encrypts or decrypts `text` in place using AES-CBC with ciphertext stealing. `text` must be at
/// least one block long.
fn apply_aes_cts(key: &[u8], direction: CipherDirection, text: &mut [u8]) {
    fn apply_cipher<C>(key: &[u8], direction: CipherDirection, text: &mut [u8])
    where
        C: BlockCipherEncrypt<BlockSize = U16> + BlockCipherDecrypt + KeyInit,
    {
        let cipher = C::new_from_slice(key).expect("key length matches its type");
        // The crate `cts` would encrypt a single block twice.
        if let Ok(block) = <&mut Block>::try_from(&mut *text) {
            return match direction {
                CipherDirection::Encrypt => cipher.encrypt_block(block),
                CipherDirection::Decrypt => cipher.decrypt_block(block),
            };
        }
        let mode = CbcCs3::inner_iv_init(cipher, &Block::default());
        let done = match direction {
            CipherDirection::Encrypt => mode.encrypt(text),
            CipherDirection::Decrypt => mode.decrypt(text),
        };
        done.expect("the confounder fills one block");
    }
    match key.len() {
        16 => apply_cipher::<Aes128>(key, direction, text),
        _ => apply_cipher::<Aes256>(key, direction, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHA256_KEY: &str = "3705d96080c17728a0e800eab6e0d23c";
    const SHA384_KEY: &str = "6d404d37faf79f9df0d33568d320669800eb4836472ea8a026d16b7182460c52";

    fn key_from_hex(enc_type: i32, bytes: &str) -> KerberosKey {
        KerberosKey::new(enc_type, &hex::decode(bytes).unwrap()).unwrap()
    }

    #[test]
    fn key_derivation_matches_rfc_3961_and_3962_vectors() {
        assert_eq!(
            hex::encode(n_fold(b"kerberos")),
            "6b65726265726f737b9b5b2b93132b93"
        );
        for (kind, base, derive_key) in [
            (
                17,
                "cdedb5281bb2f801565a1122b2563515",
                "42263c6e89f4fc28b8df68ee09799f15",
            ),
            (
                18,
                "cdedb5281bb2f801565a1122b25635150ad1f7a04bb9f3a333ecc0e2e1f70837",
                "fe697b52bc0d3ce14432ba036a92e65bbb52280990a2fa27883998d72af30161",
            ),
        ] {
            assert_eq!(
                hex::encode(key_from_hex(kind, base).derive_key_rfc3961(b"kerberos")),
                derive_key
            );
        }
    }

    #[test]
    fn ciphertext_stealing_matches_rfc_3962_vectors() {
        for expected in [
            "c6353568f2bf8cb4d8a580362da7ff7f97",
            "fc00783e0efdb2c1d445d4c8eff7ed2297687268d6ecccc0c07b25e25ecfe5",
            "39312523a78662d5be7fcbcc98ebf5a897687268d6ecccc0c07b25e25ecfe584",
        ] {
            let mut text = b"I would like the General Gau's C"[..expected.len() / 2].to_vec();
            apply_aes_cts(b"chicken teriyaki", CipherDirection::Encrypt, &mut text);
            assert_eq!(hex::encode(text), expected);
        }
    }

    #[test]
    fn encryption_and_checksums_match_rfc_8009_vectors() {
        let (short, long) = (key_from_hex(19, SHA256_KEY), key_from_hex(20, SHA384_KEY));
        let text: Vec<u8> = (0..21).collect();
        let check = |key: &KerberosKey, length: usize, confounder: u128, expected: &str| {
            let ciphertext = key.encrypt_with_confounder(
                KeyUsage::Ticket,
                &confounder.to_be_bytes(),
                &text[..length],
            );
            assert_eq!(hex::encode(&ciphertext), expected);
            assert_eq!(
                *key.decrypt(KeyUsage::Ticket, &ciphertext).unwrap(),
                text[..length]
            );
        };
        check(
            &short,
            0,
            0x7e5895eaf2672435bad817f545a37148,
            "ef85fb890bb8472f4dab20394dca781dad877eda39d50c870c0d5a0a8e48c718",
        );
        check(
            &short,
            6,
            0x7bca285e2fd4130fb55b1a5c83bc5b24,
            "84d7f30754ed987bab0bf3506beb09cfb55402cef7e6877ce99e247e52d16ed4421dfdf8976c",
        );
        check(
            &short,
            21,
            0xa7a4e29a4728ce10664fb64e49ad3fac,
            "720f73b18d9859cd6ccb4346115cd336c70f58edc0c4437c5573544c31c813bce1e6d072c1\
             86b39a413c2f92ca9b8334a287ffcbfc",
        );
        check(
            &long,
            0,
            0xf764e9fa15c276478b2c7d0c4e5f58e4,
            "41f53fa5bfe7026d91faf9be959195a058707273a96a40f0a01960621ac612748b9bbfbe7eb4ce3c",
        );
        check(
            &long,
            16,
            0x53bf8a0d105265d4e276428624ce5e63,
            "bc47ffec7998eb91e8115cf8d19dac4bbbe2e163e87dd37f49beca92027764f6\
             8cf51f14d798c2273f35df574d1f932e40c4ff255b36a266",
        );
        let signed =
            |key: &KerberosKey| hex::encode(key.compute_checksum(KeyUsage::Ticket, &[&text]));
        assert_eq!(signed(&short), "d78367186643d67b411cba9139fc1dee");
        assert_eq!(
            signed(&long),
            "45ee791567eefca37f4ac1e0222de80d43c3bfa06699672a"
        );
    }

    #[test]
    fn decryption_rejects_tampering_truncation_and_wrong_usage() {
        for key in EncType::ALL.map(KerberosKey::generate_random) {
            let ciphertext = key.encrypt(KeyUsage::Ticket, b"plain");
            assert_eq!(
                *key.decrypt(KeyUsage::Ticket, &ciphertext).unwrap(),
                b"plain"
            );
            assert!(key.decrypt(KeyUsage::Authenticator, &ciphertext).is_none());
            for at in 0..ciphertext.len() {
                let mut changed = ciphertext.clone();
                changed[at] ^= 1;
                assert!(key.decrypt(KeyUsage::Ticket, &changed).is_none());
                assert!(key.decrypt(KeyUsage::Ticket, &ciphertext[..at]).is_none());
            }
        }
    }
}

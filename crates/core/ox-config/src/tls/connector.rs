//! TLS settings of a client, which uses the same keys as the client port.

use std::path::Path;

use super::context::{
    read_cipher_suites, read_protocols, read_store_settings, reject_context_supplier,
    report_load_error,
};
use super::profile::{CLIENT_KEY_NAMES, CLIENT_PROFILE};
use super::{hosts, jvm};
use crate::keys;
use crate::reader::ConfigReader;

/// The purpose of a client connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionPurpose {
    /// A client session.
    Session,
    /// A four-letter word. As in the Java client, SASL is not used and hostname verification is off
    /// by default.
    FourLetterWord,
}

/// Builds the TLS connector. Returns `None` after reporting an error. With `uses_server_stores`, the
/// server's trust store is trusted too, because other members have other certificates.
pub(crate) fn build_tls_connector(
    reader: &mut ConfigReader,
    purpose: ConnectionPurpose,
    key_file: Option<&Path>,
    uses_server_stores: bool,
) -> Option<ox_tls::TlsClient> {
    let problems = reader.problems.len();
    let protocols = read_protocols(reader, &CLIENT_PROFILE, true);
    let settings = ox_tls::ClientSettings {
        key_store: read_store_settings(reader, &CLIENT_KEY_NAMES.client_key_store, true)
            .or_else(|| read_store_settings(reader, &CLIENT_KEY_NAMES.key_store, true)),
        crls: jvm::read_crl_path(reader, &CLIENT_KEY_NAMES, true),
        trust_store: read_store_settings(reader, &CLIENT_KEY_NAMES.trust_store, true),
        suites: read_cipher_suites(reader, &CLIENT_KEY_NAMES, &protocols, true),
        protocols,
        check_host: match purpose {
            ConnectionPurpose::Session => reader.read_bool_or(CLIENT_KEY_NAMES.host, true),
            ConnectionPurpose::FourLetterWord => {
                hosts::read_hostname_verification(reader, &CLIENT_PROFILE, true).0
            }
        },
        refuse_weak: reader.read_bool(keys::REFUSE_WEAK_CERTIFICATES),
    };
    reject_context_supplier(reader, &CLIENT_KEY_NAMES, true);
    if settings.trust_store.is_none() {
        jvm::reject_jvm_trust_store(reader, &CLIENT_KEY_NAMES);
    }
    if problems < reader.problems.len() {
        return None;
    }
    let also_trusted = uses_server_stores
        .then(|| read_store_settings(reader, &CLIENT_KEY_NAMES.server_trust_store, true));
    // The server itself can be reached without that store.
    reader.problems.truncate(problems);
    match ox_tls::TlsClient::load_with_key_file(
        &settings,
        key_file,
        also_trusted.flatten().as_ref(),
    ) {
        Ok(client) => Some(client),
        Err(error) => {
            report_load_error(reader, &CLIENT_KEY_NAMES, &error);
            None
        }
    }
}

//! Tokens of GSSAPI and the binary files of Kerberos.
//!
//! The first byte chooses what is damaged. Nearly all of a token is sealed, and damage to that ends at
//! the checksum. So an input can also be the plain text of one part, which is then sealed with the right
//! key: such exchanges go on to their end, and many are granted.

use std::sync::Arc;

use ox_kerberos::sample::{self, Sample};
use ox_kerberos::{Keytab, Naming, Realms, TicketCache};
use ox_sasl::{Acceptor, Answer, Attempt, Exchange, Gssapi, Service, Users};

use super::split_mode;
use crate::engine::Target;

pub(super) const TARGET: Target = Target {
    name: "kerberos",
    run: |bytes| _ = is_granted(bytes),
    memory: (256 << 10, 256),
    longest: 2000,
    words: &[
        b"\x1b\x03bob",
        b"\x1b\x0bSAMPLE.TEST",
        b"\x18\x0f20270115080000Z",
        b"\x02\x01\x12",
        b"\x05\x04\x02\xff",
        b"\x01\0\0\0",
        b"\x30\x84",
    ],
    short: 1500,
};

const USER: &str = "bob";

/// The choice of no security layer.
const CHOICE: &[u8] = b"\x01\0\0\0";

/// Whether the input has led to an identity.
fn is_granted(bytes: &[u8]) -> bool {
    let (mode, input) = split_mode(bytes);
    let (mut shown, mut first) = (Sample::of(&[USER]), None);
    let mut last = sample::context().wrap(CHOICE);
    let mut may_pass = true;
    match mode % 6 {
        0 => first = Some(input.to_vec()),
        1 => shown.ticket = input.to_vec(),
        2 => shown.authenticator = input.to_vec(),
        3 => {
            (may_pass, last) = (
                input.starts_with(&CHOICE[..1]),
                sample::context().wrap(input),
            )
        }
        4 => last = input.to_vec(),
        _ => {
            read_by_a_client(&shown, input);
            return false;
        }
    }
    let first = first.unwrap_or_else(|| shown.token());
    let acceptor = acceptor();
    let Some(user) = exchange(&acceptor, &first, &last) else {
        return false;
    };
    // Only one part is damaged, and both the ticket and the authenticator name the client.
    assert_eq!(user, format!("{USER}@{}", sample::REALM));
    assert!(may_pass, "a security layer is accepted");
    assert_eq!(exchange(&acceptor, &first, &last), None, "a replay");
    true
}

fn acceptor() -> Acceptor {
    let gssapi = Gssapi {
        acceptor: Arc::new(sample::acceptor()),
        naming: Naming::parse("DEFAULT", Some(sample::REALM)).ok(),
    };
    Acceptor::new(Service::CLIENTS, Users::default()).with_gssapi(Some(gssapi))
}

fn exchange(acceptor: &Acceptor, first: &[u8], last: &[u8]) -> Option<String> {
    let mut exchange = Exchange::default();
    let mut take = |token| {
        let verdict = exchange.take(acceptor, token, || [0; 30]);
        if let Err(refusal) = &verdict {
            assert!(!refusal.to_string().contains('\n'), "{refusal}");
        }
        verdict.ok()
    };
    assert!(matches!(take(first)?, Answer::Challenge(_)));
    match take(last)? {
        Answer::Ticketed { user, .. } => Some(user),
        Answer::Challenge(_) => None,
        Answer::Granted { .. } => panic!("nobody has a password"),
    }
}

/// The input as a keytab, as a ticket cache, and as a server's proof.
fn read_by_a_client(shown: &Sample, input: &[u8]) {
    let ticket = shown.ticket();
    drop(Keytab::parse(input).map(|keytab| keytab.check(ticket.client(), &Realms::default())));
    drop(TicketCache::parse(input));
    let (mut attempt, _) = Attempt::with_ticket(&ticket, sample::now()).expect("our own ticket");
    assert_ne!(attempt.take(input, || [0; 30]), Ok(None));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{folder, inputs};
    use crate::mutate::mutate;
    use crate::random::Random;

    #[test]
    fn the_corpus_is_granted_and_so_is_some_of_what_damage_makes_of_it() {
        let mut corpus = inputs(&folder("corpus", &TARGET)).unwrap();
        corpus.retain(|input| is_granted(input));
        let modes: std::collections::BTreeSet<_> = corpus.iter().map(|input| input[0]).collect();
        assert_eq!(modes, [0, 1, 2, 3, 4].into());
        let mut random = Random::new(1);
        let granted = corpus.iter().cycle().take(500).filter(|&right| {
            let mut input = right.clone();
            mutate(&mut input, right, TARGET.words, TARGET.longest, &mut random);
            input != *right && is_granted(&input)
        });
        let granted = granted.count();
        println!("{granted} of 500 damaged inputs were granted");
        assert!((10..250).contains(&granted), "{granted}");
    }
}

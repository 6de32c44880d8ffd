//! Commands with fixed responses, rejected commands, and `envi`.

use ox_config::four_letter_word::*;
use ox_proto::Zxid;
use ox_server::four_letter::*;
use regex::Regex;

use crate::four_letter_words::{assert_matches_golden_file, read_golden_file};

#[test]
fn fixed_responses_match_apache() {
    assert_matches_golden_file("standalone.ruok", RUOK_RESPONSE);
    assert_matches_golden_file("standalone.isro", ISRO_READ_WRITE);
    assert_matches_golden_file("standalone.srst", SRST_RESPONSE);
    assert_matches_golden_file("standalone.crst", CRST_RESPONSE);
    assert_matches_golden_file("standalone.gtmk", &format_trace_mask(DEFAULT_TRACE_MASK));
    assert_matches_golden_file("standalone.stmk", &format_trace_mask(306));
    assert_matches_golden_file("standalone.hash", &format_hash_response([]));
    let digests = [(Zxid(0x80), -5), (Zxid(0x1_0000_0100), 1 << 40)];
    assert_eq!(
        format_hash_response(digests),
        "80: -5\n100000100: 1099511627776\n"
    );
}

#[test]
fn not_serving_responses_match_apache() {
    for name in [
        "conf", "cons", "crst", "dirs", "dump", "hash", "mntr", "srst", "srvr", "stat", "wchc",
        "wchp", "wchs",
    ] {
        let word = FourLetterCommand::from_bytes(name.as_bytes().try_into().unwrap()).unwrap();
        assert_matches_golden_file(&format!("not_serving.{name}"), word.not_serving_response());
    }
    assert_matches_golden_file("not_serving.isro", ISRO_NOT_SERVING);
    assert_matches_golden_file("not_serving.ruok", RUOK_RESPONSE);
}

#[test]
fn non_whitelisted_commands_are_rejected() {
    assert_matches_golden_file(
        "whitelist_stat_ruok.conf",
        &FourLetterCommand::Conf.not_whitelisted_response(),
    );
    assert_matches_golden_file(
        "whitelist_stat_ruok.mntr",
        &FourLetterCommand::Mntr.not_whitelisted_response(),
    );
    assert!(
        FourLetterCommand::TelnetClose
            .not_whitelisted_response()
            .starts_with("telnet close is not executed because")
    );
}

/// The `envi` values depend on the host, so this test compares only the keys, their order and the
/// format of memory sizes.
#[test]
fn envi_keys_match_apache() {
    let ours = format_envi_response(&RuntimeEnvironment::current());
    let keys = |text: &str| -> Vec<String> {
        let key = |line: &str| line.split('=').next().unwrap().to_owned();
        text.lines().map(key).collect()
    };
    assert_eq!(keys(&ours), keys(&read_golden_file("standalone.envi")));
    let size = Regex::new(r"^jvm\.memory\.(free|max|total)=\d+MB$").unwrap();
    assert_eq!(ours.lines().filter(|line| size.is_match(line)).count(), 3);
    let value = Regex::new(r"^[a-z.]+=.+$").unwrap();
    assert!(
        ours.lines().skip(1).all(|line| value.is_match(line)),
        "{ours}"
    );
    assert!(ours.ends_with('\n'));
}

//! The outbox keeps its order, and its charges match its buffers.

use ox_replica::{AccountUsage, Outbox, SharedCopy, Splice};
use proptest::prelude::*;

use super::*;
use crate::test_driver::large_memory;

fn splice(offset: usize, bytes: Vec<u8>) -> Splice {
    let copy = SharedCopy::new(bytes);
    Splice { offset, copy }
}

#[test]
fn shared_copies_and_events_count_once() {
    let memory = large_memory();
    let mut clients = [(); 50].map(|()| Client::new(&memory));
    let shared = splice(5, vec![0; MB]);
    for client in &mut clients {
        let outbox = &mut client.driver.outbox;
        outbox.push_shared_response(&memory, &[0; 10], shared.clone());
    }
    queue_events(&memory, &mut clients, 2 * MB);
    let usage = memory.usage();
    assert_eq!((usage.output / MB, usage.events / MB), (3, 2));
    for client in &mut clients {
        assert!(memory.usage().output > 3 * MB);
        assert_eq!(client.driver.outbox.response_bytes(), MB + 10);
        client.driver.write(usize::MAX);
    }
    assert_eq!(memory.usage(), AccountUsage::default());
}

#[test]
fn batch_of_events_is_shared_without_a_backlog() {
    let memory = large_memory();
    let mut clients = [(); 50].map(|()| Client::new(&memory));
    queue_events(&memory, &mut clients, 5000);
    assert!((5000..20_000).contains(&memory.usage().output));
}

#[test]
fn response_fills_its_gap_or_takes_the_later_output_with_it() {
    let memory = large_memory();
    for is_completed in [true, false] {
        let mut outbox = Outbox::default();
        outbox.push_events(b"a", &mut EventCache::new(&memory));
        outbox.begin_gap(&memory);
        outbox.push_events(&[b'e'; 5000], &mut EventCache::new(&memory));
        outbox.push_events(b"f", &mut EventCache::new(&memory));
        if is_completed {
            outbox.fill_gap(&memory, b"bd".into(), vec![splice(1, b"c".into())]);
        }
        outbox.discard_from_gap();
        let mut bytes = outbox.take_all();
        bytes.dedup();
        assert_eq!(bytes, if is_completed { &b"abcdef"[..] } else { b"a" });
    }
}

proptest! {
    #[test]
    fn bytes_leave_in_order(steps in prop::collection::vec((0..5, 0..18_usize, 1..4_usize), 1..40)) {
        let memory = large_memory();
        let driver = &mut TestDriver::new(&memory);
        let mut expected = Vec::new();
        let mut sent = Vec::new();
        for (fill, (kind, exponent, factor)) in (0..).zip(steps) {
            let bytes = vec![fill; factor << exponent];
            let outbox = &mut driver.outbox;
            match kind {
                0 => outbox.write_responses(&memory, |out, _| out.extend(&bytes)),
                1 => outbox.push_events(&bytes, &mut EventCache::new(&memory)),
                2 => outbox.push_buffer(&memory, bytes.clone(), Vec::new(), None),
                3 => outbox.push_shared_response(&memory, &bytes[..1], splice(1, bytes[1..].into())),
                _ => {
                    sent.extend(driver.write(bytes.len()));
                    continue;
                }
            }
            expected.extend(bytes);
            let unsent = outbox.unsent_bytes();
            prop_assert_eq!(unsent, expected.len() - sent.len());
            prop_assert!(unsent <= memory.usage().output + (64 << 10));
        }
        sent.extend(driver.write(usize::MAX));
        prop_assert!(sent == expected);
        prop_assert_eq!(driver.outbox.response_bytes(), 0);
        prop_assert_eq!(memory.usage(), AccountUsage::default());
    }
}

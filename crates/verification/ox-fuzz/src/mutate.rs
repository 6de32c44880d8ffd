//! Seeded, unguided mutations for the tests, which run without libFuzzer.

use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use crate::harness::FuzzTarget;

/// Values that often break decoders.
const BOUNDARY_INTS: [i32; 9] = [0, 1, -1, -2, 256, 0xf_ffff, 0x10_0000, i32::MAX, i32::MIN];
const BOUNDARY_LONGS: [i64; 6] = [0, -1, 0xffff_ffff, 1 << 32, i64::MAX, i64::MIN];

/// Returns an endless sequence of inputs, each a member of `corpus` with a few random edits.
///
/// # Panics
/// The iterator panics if `corpus` is empty.
pub fn mutations(
    target: &FuzzTarget,
    corpus: &[Vec<u8>],
    seed: u64,
) -> impl Iterator<Item = Vec<u8>> {
    let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
    std::iter::repeat_with(move || {
        let mut input = pick(corpus, &mut random).clone();
        let other = pick(corpus, &mut random);
        for _ in 0..random.random_range(1..=6) {
            edit(&mut input, other, target.dictionary, &mut random);
        }
        input.truncate(target.max_len);
        input
    })
}

fn pick<'a, T>(items: &'a [T], random: &mut Xoshiro256PlusPlus) -> &'a T {
    items.choose(random).expect("the list is not empty")
}

/// Replaces a random range of `input`.
fn edit(input: &mut Vec<u8>, other: &[u8], words: &[&[u8]], random: &mut Xoshiro256PlusPlus) {
    let at = random.random_range(0..=input.len());
    let replacement = match random.random_range(0..8) {
        0 | 1 => vec![input.get(at).copied().unwrap_or(0) ^ (1_u8 << random.random_range(0..8))],
        2 => vec![random.random()],
        3 => pick(&BOUNDARY_INTS, random).to_be_bytes().to_vec(),
        4 => pick(&BOUNDARY_LONGS, random).to_be_bytes().to_vec(),
        5 => words.choose(random).copied().unwrap_or(b"/").to_vec(),
        _ => {
            let rest = &other[random.random_range(0..=other.len())..];
            rest[..rest.len().min(random.random_range(0..256))].to_vec()
        }
    };
    let replaced_len = match random.random_range(0..10) {
        0 => input.len(),
        1 => random.random_range(0..64),
        2 | 3 => 0,
        _ => replacement.len(),
    };
    let end = input.len().min(at + replaced_len);
    input.splice(at..end, replacement);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutation_is_deterministic_for_a_seed() {
        let target = FuzzTarget {
            max_len: 20,
            ..crate::FUZZ_TARGETS[0]
        };
        let corpus = [b"a path and data".to_vec()];
        let mutated = |seed| Vec::from_iter(mutations(&target, &corpus, seed).take(1000));
        assert_eq!(mutated(1), mutated(1));
        assert_ne!(mutated(1), mutated(2));
        assert!(mutated(1).iter().all(|input| input.len() <= 20));
    }
}

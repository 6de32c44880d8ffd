//! Reads `schedule.txt`: the tier and weight of each test, and whether CI may skip it.

use std::fs;
use std::path::Path;

use clap::ValueEnum;

/// The first make target that runs a test: `check`, `test` or `test-full`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tier {
    Check,
    Test,
    Full,
}

/// The share of the machine that a test needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Weight {
    /// A quarter of a core.
    Idle,
    /// Half a core.
    Light,
    /// One core.
    Busy,
    /// The whole machine.
    Exclusive,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rule {
    pub(crate) tier: Tier,
    pub(crate) weight: Weight,
    /// Whether to start the test early, so that it does not prolong the run.
    pub(crate) is_long: bool,
    pub(crate) may_skip: bool,
}

#[derive(Clone, Copy, Debug)]
enum Attribute {
    Tier(Tier),
    Weight(Weight),
    Long,
    MaySkip(bool),
}

/// Attributes of the tests whose names start with a prefix. Later entries take precedence.
#[derive(Debug)]
pub(crate) struct Schedule(Vec<(String, Attribute)>);

impl Schedule {
    pub(crate) fn load(path: &Path) -> Result<Self, String> {
        let text = fs::read_to_string(path);
        let text = text.map_err(|error| format!("{}: {error}", path.display()))?;
        let mut entries = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let mut words = line.split_whitespace();
            let Some(prefix) = words.next().filter(|word| !word.starts_with('#')) else {
                continue;
            };
            for word in words {
                let attribute = parse_attribute(word).ok_or_else(|| {
                    format!("{}:{number}: unknown attribute `{word}`", path.display())
                })?;
                entries.push((prefix.to_owned(), attribute));
            }
        }
        Ok(Self(entries))
    }

    pub(crate) fn rule(&self, name: &str, is_suite: bool) -> Rule {
        let mut rule = Rule {
            tier: if is_suite { Tier::Full } else { Tier::Check },
            weight: Weight::Light,
            is_long: false,
            may_skip: false,
        };
        for (_, attribute) in self.0.iter().filter(|(prefix, _)| name.starts_with(prefix)) {
            match *attribute {
                Attribute::Tier(tier) => rule.tier = tier,
                Attribute::Weight(weight) => rule.weight = weight,
                Attribute::Long => rule.is_long = true,
                Attribute::MaySkip(may_skip) => rule.may_skip = may_skip,
            }
        }
        rule
    }

    /// Returns an error if an entry applies to none of `names`, which happens after a rename.
    pub(crate) fn check_prefixes<'a>(
        &self,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<(), String> {
        let mut prefixes = self.0.iter().map(|(prefix, _)| prefix);
        match prefixes.find(|prefix| !names.clone().any(|name| name.starts_with(*prefix))) {
            Some(prefix) => Err(format!("schedule.txt: no test name starts with `{prefix}`")),
            None => Ok(()),
        }
    }
}

fn parse_attribute(word: &str) -> Option<Attribute> {
    match word {
        "long" => Some(Attribute::Long),
        "may-skip" => Some(Attribute::MaySkip(true)),
        "x86-only" => Some(Attribute::MaySkip(!cfg!(target_arch = "x86_64"))),
        _ => (Tier::from_str(word, false).map(Attribute::Tier))
            .or_else(|_| Weight::from_str(word, false).map(Attribute::Weight))
            .ok(),
    }
}

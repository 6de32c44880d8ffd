//! Reads `commands.txt` and `differences.txt`, whose headers describe their formats.

use std::fs;

use compat_tests::cache::repository_root;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Situation {
    Healthy,
    Standalone,
    PeerDown,
    MemberDown,
    Stopped,
    New,
}

impl Situation {
    pub(super) const ALL: [Self; 6] = [
        Self::Healthy,
        Self::Standalone,
        Self::PeerDown,
        Self::MemberDown,
        Self::Stopped,
        Self::New,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Standalone => "standalone",
            Self::PeerDown => "peer-down",
            Self::MemberDown => "member-down",
            Self::Stopped => "stopped",
            Self::New => "new",
        }
    }

    fn parse_list(text: &str) -> Vec<Self> {
        let parse = |word| match word {
            "all" => Self::ALL.to_vec(),
            "up" => vec![Self::Healthy, Self::Standalone, Self::PeerDown],
            "used" => Vec::from_iter(Self::ALL.into_iter().filter(|known| *known != Self::New)),
            _ => {
                let found = Self::ALL.into_iter().find(|known| known.name() == word);
                vec![found.unwrap_or_else(|| panic!("unknown situation {word}"))]
            }
        };
        text.split(' ').flat_map(parse).collect()
    }
}

pub(super) struct Row {
    pub(super) situations: Vec<Situation>,
    pub(super) command: String,
    /// The output after which a command that keeps running gets SIGTERM.
    pub(super) stop_after: Option<String>,
}

pub(super) struct IntendedDifference {
    pub(super) situations: Vec<Situation>,
    pub(super) command: String,
    pub(super) difference: String,
}

impl IntendedDifference {
    pub(super) fn matches(&self, command: &str, difference: &str) -> bool {
        let fits = |pattern: &str, text: &str| match pattern.strip_suffix('*') {
            Some(start) => text.starts_with(start),
            None => text == pattern,
        };
        fits(&self.command, command) && fits(&self.difference, difference)
    }
}

pub(super) fn read_rows() -> Vec<Row> {
    let mut rows = Vec::new();
    for cells in read_table("commands.txt") {
        assert!(matches!(cells.len(), 2 | 3), "malformed row {cells:?}");
        let mut forms = ["", " --json"]
            .map(|flag| cells[1].replace(" [--json]", flag))
            .to_vec();
        forms.dedup();
        rows.extend(forms.into_iter().map(|command| Row {
            situations: Situation::parse_list(&cells[0]),
            command,
            stop_after: cells.get(2).cloned(),
        }));
    }
    rows
}

pub(super) fn read_intended_differences() -> Vec<IntendedDifference> {
    let parse = |cells: Vec<String>| match &cells[..] {
        [situations, command, difference, reason] if !reason.is_empty() => IntendedDifference {
            situations: Situation::parse_list(situations),
            command: command.clone(),
            difference: difference.clone(),
        },
        _ => panic!("expected situations, a command, a difference and a reason: {cells:?}"),
    };
    read_table("differences.txt")
        .into_iter()
        .map(parse)
        .collect()
}

fn read_table(name: &str) -> Vec<Vec<String>> {
    let path = repository_root()
        .join("compat-tests/tests/previous_release")
        .join(name);
    let text = fs::read_to_string(path).expect("read the table");
    let lines = text
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|line| {
            line.split(" | ")
                .map(|cell| cell.trim().to_owned())
                .collect()
        })
        .collect()
}

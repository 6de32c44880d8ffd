//! Writes samples in Prometheus's text format, and compares the series of two scrapes.

use std::collections::{BTreeMap, BTreeSet};

use regex_lite::Regex;

/// The suffixes that the exporter removes from a rule's name from 1.0 on.
const RESERVED_SUFFIXES: [&str; 4] = ["_total", "_created", "_bucket", "_info"];

/// The exporter's major version, which determines the names of some series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Naming {
    /// Names are used as they are, and duplicate series are dropped.
    V0,
    /// Exactly the counters end in `_total`, and duplicate series get the label `_objectname`.
    V1,
}

pub(crate) struct Sample {
    pub(crate) name: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) value: f64,
    pub(crate) kind: &'static str,
    pub(crate) help: String,
    /// The bean and the attribute.
    pub(crate) source: String,
}

pub(crate) fn render(samples: Vec<Sample>, naming: Naming) -> String {
    let mut families = BTreeMap::<_, Vec<_>>::new();
    for sample in samples {
        let mut name = sample.name.as_str();
        while naming == Naming::V1
            && let Some(stem) = RESERVED_SUFFIXES
                .iter()
                .find_map(|suffix| name.strip_suffix(suffix))
            && !stem.is_empty()
        {
            name = stem;
        }
        families.entry(name.to_owned()).or_default().push(sample);
    }
    families
        .into_iter()
        .map(|(name, samples)| render_family(name, samples, naming))
        .collect()
}

fn render_family(mut name: String, samples: Vec<Sample>, naming: Naming) -> String {
    let is_uniform = samples.iter().all(|sample| sample.kind == samples[0].kind);
    let kind = if is_uniform {
        samples[0].kind
    } else {
        "untyped"
    };
    if naming == Naming::V1 && kind == "counter" {
        name += "_total";
    }
    let has_duplicates =
        BTreeSet::from_iter(samples.iter().map(|sample| &sample.labels)).len() < samples.len();
    let escape = |text: &str| text.replace('\\', r"\\").replace('\n', r"\n");
    let mut text = format!(
        "# HELP {name} {}\n# TYPE {name} {kind}\n",
        escape(&samples[0].help)
    );
    let mut written = BTreeSet::new();
    for mut sample in samples {
        if naming == Naming::V1 && has_duplicates {
            sample
                .labels
                .insert("_objectname".to_owned(), sample.source);
        }
        let pairs = sample
            .labels
            .iter()
            .map(|(label, value)| format!("{label}=\"{}\"", escape(value).replace('"', "\\\"")));
        let series = format_series(&name, &Vec::from_iter(pairs));
        if written.insert(sample.labels) {
            text += &format!("{series} {:?}\n", sample.value);
        }
    }
    text
}

fn format_series(name: &str, labels: &[String]) -> String {
    if labels.is_empty() {
        name.to_owned()
    } else {
        format!("{name}{{{}}}", labels.join(","))
    }
}

/// Lists the metrics of the scrape `before` that `after` lacks. If a metric loses only the series
/// with certain labels, the names of those labels are included.
pub fn find_missing_series(before: &str, after: &str) -> Vec<String> {
    let (kept, mut missing) = (list_label_names(after), Vec::new());
    for (name, variants) in list_label_names(before) {
        match kept.get(name) {
            Some(kept) => missing.extend(
                variants
                    .difference(kept)
                    .map(|labels| format_series(name, labels)),
            ),
            None => missing.push(name.to_owned()),
        }
    }
    missing
}

fn list_label_names(scrape: &str) -> BTreeMap<&str, BTreeSet<Vec<String>>> {
    let label = Regex::new(r#"(\w+)="(?:[^"\\]|\\.)*""#).expect("the pattern is valid");
    let mut metrics = BTreeMap::<_, BTreeSet<_>>::new();
    let samples = scrape.lines().filter(|line| !line.starts_with('#'));
    for (name, rest) in samples.filter_map(|line| line.split_once(['{', ' '])) {
        let mut labels =
            Vec::from_iter(label.captures_iter(rest).map(|groups| groups[1].to_owned()));
        labels.sort();
        metrics.entry(name).or_default().insert(labels);
    }
    metrics
}

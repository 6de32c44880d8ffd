//! Parses a rule file, and applies the first matching rule to each attribute.
//!
//! Source: `JmxCollector.java` of the JMX exporter 0.20.0 and 1.0.1.

use std::collections::BTreeMap;

use ox_config::Config;
use regex_lite::{Captures, Regex};
use serde_json::{Value, json};

use crate::beans::{Attribute, Bean, DOMAIN, ROLES, ServerView};
use crate::filter::Filter;
use crate::series::{self, Naming, Sample};
use crate::{pattern, yaml};

const MAX_RULES: usize = 1000;

/// The contents of a rule file.
pub struct Rules {
    rules: Vec<Rule>,
    filter: Filter,
    naming: Naming,
    lowercases_names: bool,
    lowercases_labels: bool,
    /// Whether the `jvm_*` and `process_*` series are exported.
    pub exports_process: bool,
}

/// A rule. Its texts are templates for the groups of `pattern`.
struct Rule {
    pattern: Regex,
    name: Option<String>,
    help: Option<String>,
    value: Option<String>,
    labels: Vec<(String, String)>,
    factor: f64,
    kind: &'static str,
    uses_snake_case: bool,
    /// Whether the pattern is matched against a placeholder instead of the value.
    is_cached: bool,
}

impl Rules {
    pub(crate) fn parse(text: &str, naming: Naming) -> Result<Self, String> {
        let file = yaml::parse(text)?;
        reject_unsupported_sections(&file)?;
        let default = json!([{}]);
        let listed = file
            .get("rules")
            .unwrap_or(&default)
            .as_array()
            .ok_or("rules must be a list")?;
        if listed.len() > MAX_RULES {
            return Err(format!("there are more than {MAX_RULES} rules"));
        }
        let rules = listed.iter().zip(1..).map(|(rule, number)| {
            Rule::parse(rule).map_err(|reason| format!("rule {number}: {reason}"))
        });
        Ok(Self {
            rules: rules.collect::<Result<_, _>>()?,
            filter: Filter::parse(&file)?,
            naming,
            lowercases_names: yaml::read_bool(&file, "lowercaseOutputName")?,
            lowercases_labels: yaml::read_bool(&file, "lowercaseOutputLabelNames")?,
            exports_process: !yaml::read_bool(&file, "excludeJvmMetrics")?,
        })
    }

    /// Returns the server's series in Prometheus's text format.
    pub fn render(&self, server: &ServerView<'_>) -> String {
        let mut samples = Vec::new();
        for mut bean in server.beans() {
            self.filter.apply(&mut bean);
            let attributes = bean.attributes.iter();
            samples.extend(attributes.filter_map(|(name, value)| self.convert(&bean, name, value)));
        }
        series::render(samples, self.naming)
    }

    /// Returns the series that a server with `config` has, with arbitrary values. `mode` is its role
    /// as in `srvr`. If that is unknown, all roles are included.
    pub fn predict(&self, config: &Config, mode: Option<&str>) -> String {
        let all = || {
            ROLES
                .iter()
                .map(|(mode, ..)| *mode)
                .chain(["looking"])
                .collect()
        };
        let modes = mode.map_or_else(all, |mode| vec![mode]);
        let texts = modes.into_iter().map(|mode| {
            self.render(&ServerView {
                config,
                members: config.ensemble.as_ref().map(|ensemble| &ensemble.members),
                leader: None,
                metric: &|key| Some(if key == "server_state" { mode } else { "0" }.to_owned()),
            })
        });
        texts.collect()
    }

    fn convert(&self, bean: &Bean, attribute: &str, value: &Attribute) -> Option<Sample> {
        let (prefix, snake_case) = (bean.match_prefix(), to_snake_case(attribute));
        for rule in &self.rules {
            let attribute = if rule.uses_snake_case {
                &snake_case
            } else {
                attribute
            };
            let source = format!("{prefix}{attribute}");
            let shown = if rule.is_cached {
                "<cache>"
            } else {
                value.text()
            };
            let subject = format!("{source}: {shown}");
            let Some(groups) = rule.pattern.captures(&subject) else {
                continue;
            };
            let fill = |template: &String| expand(&groups, template);
            let (name, labels) = match &rule.name {
                Some(name) => (
                    fill(name),
                    Vec::from_iter(
                        rule.labels
                            .iter()
                            .map(|(name, value)| (fill(name), fill(value))),
                    ),
                ),
                None => (
                    format!("{DOMAIN}_{}_{attribute}", bean.path[0]),
                    bean.properties().skip(1).collect(),
                ),
            };
            let labels = labels
                .into_iter()
                .filter(|(name, value)| !name.is_empty() && !value.is_empty());
            let labels =
                labels.map(|(name, value)| (to_safe_name(&name, self.lowercases_labels), value));
            return Some(Sample {
                name: Some(to_safe_name(&name, self.lowercases_names))
                    .filter(|name| !name.is_empty())?,
                labels: BTreeMap::from_iter(labels),
                value: match (&rule.value, value) {
                    (Some(template), _) => fill(template).trim().parse::<f64>().ok()? * rule.factor,
                    (None, Attribute::Number(text)) => text.parse::<f64>().ok()? * rule.factor,
                    (None, Attribute::Flag(flag)) => f64::from(*flag),
                    (None, Attribute::Text(_)) => return None,
                },
                kind: rule.kind,
                help: rule
                    .help
                    .as_ref()
                    .map_or_else(|| format!("{DOMAIN}:attribute={attribute}"), fill),
                source,
            });
        }
        None
    }
}

fn reject_unsupported_sections(file: &Value) -> Result<(), String> {
    if !file.is_object() && !file.is_null() {
        return Err("expected a YAML mapping, with keys such as rules".to_owned());
    }
    for key in yaml::read_keys(file, "httpServer")? {
        let feature = match key {
            "threads" | "metrics" => continue,
            "ssl" => "TLS",
            "authentication" => "authentication",
            _ => "a feature",
        };
        return Err(format!(
            "httpServer.{} asks for {feature} that Oxkeeper does not offer on this port",
            key.escape_debug()
        ));
    }
    match ["metricCustomizers", "openTelemetry"]
        .into_iter()
        .find(|key| file.get(key).is_some())
    {
        Some(key) => Err(format!("{key} is not supported")),
        None => Ok(()),
    }
}

impl Rule {
    fn parse(rule: &Value) -> Result<Self, String> {
        if !rule.is_object() {
            return Err("expected a mapping, with keys such as pattern".to_owned());
        }
        let body = yaml::read_text(rule, "pattern")?.unwrap_or_default();
        let pattern = pattern::compile(&format!("^.*(?:{body}).*$"))?;
        let convert = |text: &str| pattern::convert_template(text, &pattern);
        let read_template =
            |parent: &Value, key: &str| yaml::read_text(parent, key)?.map(convert).transpose();
        let mut labels = Vec::new();
        for name in yaml::read_keys(rule, "labels")? {
            labels.push((
                convert(name)?,
                read_template(&rule["labels"], name)?.unwrap_or_default(),
            ));
        }
        let factor = yaml::read_text(rule, "valueFactor")?;
        Ok(Self {
            name: read_template(rule, "name")?,
            help: read_template(rule, "help")?,
            value: read_template(rule, "value")?.filter(|value| !value.is_empty()),
            labels,
            // The exporter also ignores an invalid factor.
            factor: factor.and_then(|text| text.parse().ok()).unwrap_or(1.0),
            kind: match yaml::read_text(rule, "type")? {
                Some("COUNTER") => "counter",
                Some("GAUGE") => "gauge",
                _ => "untyped",
            },
            uses_snake_case: yaml::read_bool(rule, "attrNameSnakeCase")?,
            is_cached: yaml::read_bool(rule, "cache")?,
            pattern,
        })
    }
}

fn expand(groups: &Captures<'_>, template: &str) -> String {
    let mut text = String::new();
    groups.expand(template, &mut text);
    text
}

/// Converts `NonMTLSCount` to `non_mtlscount`.
fn to_snake_case(name: &str) -> String {
    let mut text = String::new();
    for character in name.chars() {
        if character.is_uppercase() && text.ends_with(char::is_lowercase) {
            text.push('_');
        }
        text.push(character);
    }
    text.to_lowercase()
}

/// Replaces each run of underscores and invalid characters with one underscore.
fn to_safe_name(name: &str, lowercases: bool) -> String {
    let starts_with_digit = name.starts_with(|first: char| first.is_ascii_digit());
    let mut safe = String::from(if starts_with_digit { "_" } else { "" });
    for character in name.chars() {
        if character.is_ascii_alphanumeric() || character == ':' {
            safe.push(character);
        } else if !safe.ends_with('_') {
            safe.push('_');
        }
    }
    if lowercases {
        safe.to_lowercase()
    } else {
        safe
    }
}

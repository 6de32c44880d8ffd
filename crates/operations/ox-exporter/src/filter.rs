//! The beans and attributes that a rule file includes or excludes, by JMX object name.

use regex_lite::Regex;
use serde_json::Value;

use crate::beans::{Bean, DOMAIN};
use crate::{pattern, yaml};

/// Object names, each with some of its attributes.
type AttributeLists = Vec<(NamePattern, Vec<String>)>;

pub(crate) struct Filter {
    included: Option<Vec<NamePattern>>,
    excluded: Vec<NamePattern>,
    included_attributes: AttributeLists,
    excluded_attributes: AttributeLists,
}

impl Filter {
    pub(crate) fn parse(file: &Value) -> Result<Self, String> {
        let read_names = |keys: [&str; 2]| -> Result<Option<Vec<_>>, String> {
            let Some(key) = keys.into_iter().find(|key| file.get(key).is_some()) else {
                return Ok(None);
            };
            let names = yaml::read_texts(file, key)?;
            let names = names.iter().map(|name| NamePattern::parse(name));
            names.collect::<Result<_, _>>().map(Some)
        };
        let read_attributes = |key: &str| -> Result<AttributeLists, String> {
            let names = yaml::read_keys(file, key)?.into_iter();
            names
                .map(|name| {
                    Ok((
                        NamePattern::parse(name)?,
                        yaml::read_texts(&file[key], name)?,
                    ))
                })
                .collect()
        };
        Ok(Self {
            included: read_names(["includeObjectNames", "whitelistObjectNames"])?,
            excluded: read_names(["excludeObjectNames", "blacklistObjectNames"])?
                .unwrap_or_default(),
            included_attributes: read_attributes("includeObjectNameAttributes")?,
            excluded_attributes: read_attributes("excludeObjectNameAttributes")?,
        })
    }

    /// Removes the attributes that are not to be exported.
    pub(crate) fn apply(&self, bean: &mut Bean) {
        let is_in = |names: &[NamePattern]| names.iter().any(|name| name.matches(&bean.path));
        if is_in(&self.excluded) || !self.included.as_deref().is_none_or(is_in) {
            bean.attributes.clear();
        }
        for (lists, keeps) in [
            (&self.included_attributes, true),
            (&self.excluded_attributes, false),
        ] {
            for (_, listed) in lists.iter().filter(|(name, _)| name.matches(&bean.path)) {
                bean.attributes
                    .retain(|(attribute, _)| listed.iter().any(|name| name == attribute) == keeps);
            }
        }
    }
}

/// An object name such as `domain:key=value*,*`.
struct NamePattern {
    matches_domain: bool,
    properties: Vec<(String, Regex)>,
    allows_other_keys: bool,
}

impl NamePattern {
    fn parse(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not an object name");
        let (domain, list) = text.split_once(':').ok_or_else(invalid)?;
        let matches_domain = compile_glob(domain)?.is_match(DOMAIN);
        let mut properties = Vec::new();
        for property in list
            .split(',')
            .filter(|part| matches_domain && *part != "*")
        {
            let (key, value) = property.split_once('=').ok_or_else(invalid)?;
            properties.push((key.to_owned(), compile_glob(value)?));
        }
        Ok(Self {
            matches_domain,
            properties,
            allows_other_keys: list.split(',').any(|part| part == "*"),
        })
    }

    fn matches(&self, path: &[String]) -> bool {
        let find = |key: &str| path.get(key.strip_prefix("name")?.parse::<usize>().ok()?);
        self.matches_domain
            && (self.allows_other_keys || self.properties.len() == path.len())
            && self
                .properties
                .iter()
                .all(|(key, glob)| find(key).is_some_and(|value| glob.is_match(value)))
    }
}

fn compile_glob(glob: &str) -> Result<Regex, String> {
    let body = regex_lite::escape(glob)
        .replace(r"\*", ".*")
        .replace(r"\?", ".");
    pattern::compile(&format!("^{body}$"))
}

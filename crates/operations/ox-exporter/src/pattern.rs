//! Java's regular expressions and replacement strings, as far as regex-lite can match them exactly.

use regex_lite::{Regex, RegexBuilder};

const MAX_COMPILED_BYTES: usize = 64 << 10;
/// The memory for a match grows with the product of a pattern's size and its groups.
const MAX_GROUPS: usize = 32;
const MAX_TEMPLATE_BYTES: usize = 1 << 10;

/// Compiles a pattern in Java's syntax.
pub(crate) fn compile(java: &str) -> Result<Regex, String> {
    let (mut pattern, mut characters) = (String::new(), java.chars());
    let (mut is_in_class, mut follows_quantifier) = (false, false);
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                // These escapes are literals in Java, but word boundaries here.
                Some(bracket @ ('<' | '>')) => pattern.push(bracket),
                escaped => pattern.extend(['\\'].into_iter().chain(escaped)),
            },
            // Java does not take this for a range.
            '-' if is_in_class
                && [r"\w", r"\d", r"\s"]
                    .iter()
                    .any(|class| pattern.ends_with(class)) =>
            {
                pattern += r"\-"
            }
            // This would be accepted as a nested repetition, which matches more.
            '+' if follows_quantifier => {
                return Err("possessive quantifiers are not supported".to_owned());
            }
            _ => pattern.push(character),
        }
        is_in_class = character == '[' || is_in_class && character != ']';
        follows_quantifier = !is_in_class && "*+?}".contains(character);
    }
    let built = RegexBuilder::new(&pattern)
        .size_limit(MAX_COMPILED_BYTES)
        .build();
    let regex = built.map_err(|error| error.to_string())?;
    if regex.captures_len() > MAX_GROUPS + 1 {
        return Err(format!("the pattern has more than {MAX_GROUPS} groups"));
    }
    Ok(regex)
}

/// Converts a Java replacement string for `regex` to the syntax of `Captures::expand`.
pub(crate) fn convert_template(java: &str, regex: &Regex) -> Result<String, String> {
    if java.len() > MAX_TEMPLATE_BYTES {
        return Err(format!(
            "a name, label, value or help text is longer than {MAX_TEMPLATE_BYTES} bytes"
        ));
    }
    let (mut template, mut characters) = (String::new(), java.chars());
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some('$') => template += "$$",
                escaped => template.extend(escaped),
            },
            '$' => {
                let (group, rest) = split_group(characters.as_str(), regex)
                    .ok_or_else(|| format!("{java:?} refers to a group that the pattern lacks"))?;
                template += &format!("${{{group}}}");
                characters = rest.chars();
            }
            _ => template.push(character),
        }
    }
    Ok(template)
}

/// Splits the text after a `$` into a group and the rest. As in Java, `$10` is `$1` followed by a
/// zero unless there are ten groups.
fn split_group<'a>(text: &'a str, regex: &Regex) -> Option<(&'a str, &'a str)> {
    if let Some(named) = text.strip_prefix('{') {
        let split = named.split_once('}');
        return split.filter(|(name, _)| regex.capture_names().any(|group| group == Some(*name)));
    }
    let mut splits = (1..=3)
        .rev()
        .filter_map(|digits| text.split_at_checked(digits));
    splits.find(|(group, _)| {
        group
            .parse()
            .is_ok_and(|group: usize| group < regex.captures_len())
    })
}

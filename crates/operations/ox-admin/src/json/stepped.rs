//! Writes a response whose last field is a [`SteppedReport`], in the layout of the other responses.

use std::sync::Arc;

use ox_server::four_letter::{ReportValue, ReportWriter};
use ox_server::service::ServerContext;
use ox_server::service::reports::{DatabaseReplaced, SteppedReport};
use serde_json::Value;

use super::{ResponseFields, to_json_string};

/// How an object without fields is written.
const EMPTY_OBJECT: &str = "{ }";

/// The steps of a response's text.
pub(crate) struct SteppedJson {
    context: Arc<ServerContext>,
    /// `None` after the last step.
    report: Option<SteppedReport>,
    output: GroupedJson,
    end: String,
}

impl SteppedJson {
    /// Puts `report` in place of the last empty object in `fields`.
    pub(crate) fn new(
        context: Arc<ServerContext>,
        fields: &ResponseFields,
        report: SteppedReport,
    ) -> Self {
        let text = to_json_string(fields);
        let parts = text.rsplit_once(EMPTY_OBJECT);
        let (start, end) = parts.expect("the report has a field");
        Self {
            context,
            report: Some(report),
            output: GroupedJson::new(start),
            end: end.to_owned(),
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.report.is_none()
    }

    /// Returns the next part of the text, which may be empty.
    pub(crate) fn step(&mut self) -> Result<String, DatabaseReplaced> {
        if let Some(report) = &mut self.report
            && !report.step(&self.context, &mut self.output)?
        {
            self.report = None;
            self.output.finish(&self.end);
        }
        Ok(std::mem::take(&mut self.output.text))
    }
}

/// An object of arrays, at the second level.
struct GroupedJson {
    text: String,
    /// The number of entries in the open array, if there is one.
    entry_count: Option<usize>,
}

impl GroupedJson {
    fn new(start: &str) -> Self {
        Self {
            text: format!("{start}{{"),
            entry_count: None,
        }
    }

    fn finish(&mut self, end: &str) {
        self.text += match self.entry_count {
            Some(_) => " ]\n  }",
            None => " }",
        };
        self.text += end;
    }
}

impl ReportWriter for GroupedJson {
    fn begin_group(&mut self, heading: ReportValue<'_>) {
        if self.entry_count.replace(0).is_some() {
            self.text += " ],";
        }
        let key = match heading {
            ReportValue::Session(session) => Value::from(session.0.to_string()),
            ReportValue::Path(path) => Value::from(path),
        };
        self.text += &format!("\n    {key} : [");
    }

    fn add_entry(&mut self, entry: ReportValue<'_>) {
        let count = self.entry_count.get_or_insert(0);
        let separator = if *count == 0 { " " } else { ", " };
        *count += 1;
        let value = match entry {
            ReportValue::Session(session) => Value::from(session.0),
            ReportValue::Path(path) => Value::from(path),
        };
        self.text += &format!("{separator}{value}");
    }
}

#[cfg(test)]
mod tests {
    use ox_proto::SessionId;
    use serde_json::json;

    use super::*;

    #[test]
    fn layout_matches_the_other_responses() {
        let whole = |value| to_json_string(&ResponseFields::from([("a", value)]));
        let mut output = GroupedJson::new("{\n  \"a\" : ");
        output.finish("\n}");
        assert_eq!(output.text, whole(json!({})));

        let mut output = GroupedJson::new("{\n  \"a\" : ");
        output.begin_group(ReportValue::Session(SessionId(-1)));
        output.add_entry(ReportValue::Path("/\"q\""));
        output.add_entry(ReportValue::Session(SessionId(7)));
        output.begin_group(ReportValue::Path("/\\"));
        output.finish("\n}");
        assert_eq!(
            output.text,
            whole(json!({ "-1": ["/\"q\"", 7], "/\\": [] }))
        );
    }
}

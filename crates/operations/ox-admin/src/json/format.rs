//! Formats JSON like Apache ZooKeeper: one field per line, with arrays inline.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::Serializer;
use serde_json::ser::Formatter;

use super::ResponseFields;

/// Serializes a command response.
pub(crate) fn to_json_string(fields: &ResponseFields) -> String {
    let mut out = Vec::new();
    let mut serializer = Serializer::with_formatter(&mut out, ZooKeeperFormatter::default());
    fields
        .serialize(&mut serializer)
        .expect("keys are strings and writing to a Vec cannot fail");
    String::from_utf8(out).expect("JSON is UTF-8")
}

#[derive(Default)]
struct ZooKeeperFormatter {
    depth: usize,
    /// Whether the innermost open object already has a field.
    has_field: bool,
}

impl ZooKeeperFormatter {
    fn begin_line<W: ?Sized + Write>(&self, out: &mut W) -> io::Result<()> {
        write!(out, "\n{:1$}", "", 2 * self.depth)
    }
}

impl Formatter for ZooKeeperFormatter {
    fn begin_array_value<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        out.write_all(if first { b" " } else { b", " })
    }

    fn end_array<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" ]")
    }

    fn begin_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth += 1;
        self.has_field = false;
        out.write_all(b"{")
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, out: &mut W, first: bool) -> io::Result<()> {
        if !first {
            out.write_all(b",")?;
        }
        self.begin_line(out)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        out.write_all(b" : ")
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, _: &mut W) -> io::Result<()> {
        self.has_field = true;
        Ok(())
    }

    fn end_object<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        self.depth -= 1;
        if self.has_field {
            self.begin_line(out)?
        } else {
            out.write_all(b" ")?
        }
        out.write_all(b"}")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn layout_matches_apache_zookeeper() {
        let mut fields = ResponseFields::default();
        fields.push_field("digests", json!([{ "zxid": 7, "digest": -1 }, {}]));
        fields.push_field("ids", json!([1, 2]));
        fields.push_field("none", json!([]));
        fields.push_field("by_id", json!({ "1": ["/a", "/\"b\"\n"] }));
        fields.push_field("error", json!(null));
        let text = r#"{
  "digests" : [ {
    "digest" : -1,
    "zxid" : 7
  }, { } ],
  "ids" : [ 1, 2 ],
  "none" : [ ],
  "by_id" : {
    "1" : [ "/a", "/\"b\"\n" ]
  },
  "error" : null
}"#;
        assert_eq!(to_json_string(&fields), text);
    }
}

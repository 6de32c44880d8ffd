//! Describes the types that a caller can construct, match or implement exhaustively.
//!
//! Invariant: a description changes with every addition that can break such a caller, including a
//! private field, which no signature shows.

use serde_json::Value;

/// The start of the description of a struct, enum or variant that cannot grow.
pub(super) const EXHAUSTIVE: &str = "exhaustive ";

/// Returns the description of the item `id` in rustdoc's `index`, or `None` if the item can grow.
pub(super) fn describe(index: &Value, id: u32, path: &str) -> Option<String> {
    let item = &index[id.to_string()];
    let attributes = item["attrs"].as_array()?;
    if attributes.iter().any(|it| it == "non_exhaustive") {
        return None;
    }
    let (kind, inner) = item["inner"].as_object()?.iter().next()?;
    let members = |ids: &Value| {
        let ids = ids.as_array().into_iter().flatten();
        Vec::from_iter(ids.map(|id| &index[id.to_string()]))
    };
    let named_fields = |it: &Value| {
        let is_public = it["has_stripped_fields"] == false;
        is_public.then(|| members(&it["fields"]))
    };
    let (prefix, members) = match (kind.as_str(), &inner["kind"]) {
        ("enum", _) => (EXHAUSTIVE, members(&inner["variants"])),
        ("variant", shape) => (EXHAUSTIVE, named_fields(&shape["struct"])?),
        ("struct", shape) if shape == "unit" => (EXHAUSTIVE, Vec::new()),
        ("struct", shape) => match shape["tuple"].as_array() {
            Some(fields) if fields.contains(&Value::Null) => return None,
            Some(_) => (EXHAUSTIVE, members(&shape["tuple"])),
            None => (EXHAUSTIVE, named_fields(&shape["plain"])?),
        },
        ("trait", _) => {
            let required = members(&inner["items"]).into_iter();
            (
                "required ",
                required.filter(|it| !is_provided(it)).collect(),
            )
        }
        _ => return None,
    };
    let names = members.iter().filter_map(|it| it["name"].as_str());
    let mut names = Vec::from_iter(names);
    names.sort_unstable();
    if inner["has_stripped_variants"] == true {
        names.push("..");
    }
    Some(format!("{prefix}{path} {{{}}}", names.join(", ")))
}

/// Returns whether an item of a trait has a default.
fn is_provided(item: &Value) -> bool {
    let inner = &item["inner"];
    inner["function"]["has_body"] == true || !inner["assoc_const"]["value"].is_null()
}

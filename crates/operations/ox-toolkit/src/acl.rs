//! Formats an ACL in full, without omitting the default open ACL (`world:anyone:cdrwa`).

use std::fmt;

use ox_command::text::escape_for_display;
use ox_proto::Acl;

/// Formats ACL entries in the syntax of the `setAcl` command.
pub fn format_acl_entries(entries: &[Acl]) -> impl fmt::Display {
    fmt::from_fn(move |f| {
        for (place, Acl { perms, id }) in entries.iter().enumerate() {
            let separator = if place == 0 { "" } else { "," };
            let (scheme, name) = (escape_for_display(&id.scheme), escape_for_display(&id.id));
            write!(
                f,
                "{separator}{scheme}:{name}:{}",
                format_permissions(*perms)
            )?;
        }
        Ok(())
    })
}

/// The letter of each permission bit, in the order in which zkCli prints them.
pub const PERMISSION_LETTERS: [(char, i32); 5] = [
    ('c', Acl::CREATE),
    ('d', Acl::DELETE),
    ('r', Acl::READ),
    ('w', Acl::WRITE),
    ('a', Acl::ADMIN),
];

/// Formats permission bits as letters, such as `cdrwa`.
pub fn format_permissions(perms: i32) -> String {
    let granted = PERMISSION_LETTERS
        .iter()
        .filter(|(_, bit)| perms & bit != 0);
    granted.map(|(letter, _)| letter).collect()
}

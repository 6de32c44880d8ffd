//! The in-memory layout of a znode.
//!
//! Invariant: a znode takes 44 bytes. Fields that many znodes do not need are stored out of line:
//! children, `pzxid` and `cversion` in a [`Directory`], `mzxid` and `mtime` in the [`ZnodeBlob`], and
//! owners and aversions in side tables. A znode without a directory never had a child, so its `pzxid`
//! equals its `czxid` and its `cversion` is 0.

use crate::blob::ZnodeBlob;
use crate::slab::{NO_ID, ROOT_ID};

/// The fields that every znode needs. Prefetching reads the first and the last.
#[repr(C, packed(4))]
pub(crate) struct Znode {
    pub(crate) blob: ZnodeBlob,
    pub(crate) link: DirectoryLink,
    pub(crate) acl: AclAndFlags,
    /// The znode's contribution to the tree digest, cached so that an update need not read the old
    /// data.
    pub(crate) digest: u32,
    pub(crate) czxid: i64,
    pub(crate) ctime: i64,
    pub(crate) version: i32,
    /// The znode's position in its parent's child list.
    pub(crate) position: u32,
}

const _: () = assert!(
    size_of::<Znode>() == 44,
    "the memory per znode is documented"
);

/// The default value marks a vacant slot in the slab.
impl Default for Znode {
    fn default() -> Self {
        Self {
            czxid: 0,
            ctime: 0,
            blob: ZnodeBlob::default(),
            version: 0,
            position: 0,
            link: DirectoryLink::child_of(ROOT_ID),
            acl: AclAndFlags::default(),
            digest: 0,
        }
    }
}

/// The ID of a znode's own [`Directory`] if it has one, or else that of its parent's. A directory
/// refers to the parent's in turn.
#[derive(Clone, Copy)]
pub(crate) struct DirectoryLink(u32);

impl DirectoryLink {
    const OWN_FLAG: u32 = 1 << 31;

    pub(crate) fn child_of(directory: u32) -> Self {
        Self(directory)
    }

    pub(crate) fn owner_of(directory: u32) -> Self {
        assert!(directory < Self::OWN_FLAG, "fewer than 2^31 parent znodes");
        Self(directory | Self::OWN_FLAG)
    }

    /// Returns the ID of the linked directory, whether it is the znode's own or its parent's.
    #[inline]
    pub(crate) fn target(self) -> u32 {
        self.0 & !Self::OWN_FLAG
    }

    /// Returns the ID of the znode's own directory, or `None` if it has never had children.
    #[inline]
    pub(crate) fn own(self) -> Option<u32> {
        (self.0 & Self::OWN_FLAG != 0).then_some(self.target())
    }
}

/// An ACL ID, packed with flags that indicate whether the znode has a nonzero `ephemeralOwner` or
/// `aversion`, which are stored in separate tables.
#[derive(Clone, Copy, Default)]
pub(crate) struct AclAndFlags(u32);

impl AclAndFlags {
    const HAS_OWNER_FLAG: u32 = 1 << 31;
    const HAS_AVERSION_FLAG: u32 = 1 << 30;

    pub(crate) fn new(number: u32) -> Self {
        Self(number)
    }

    pub(crate) fn acl_number(self) -> u32 {
        self.0 & !(Self::HAS_OWNER_FLAG | Self::HAS_AVERSION_FLAG)
    }

    pub(crate) fn set_acl_number(&mut self, number: u32) {
        self.0 = self.0 & (Self::HAS_OWNER_FLAG | Self::HAS_AVERSION_FLAG) | number;
    }

    /// Returns whether the znode's `ephemeralOwner` is nonzero.
    pub(crate) fn is_owned(self) -> bool {
        self.0 & Self::HAS_OWNER_FLAG != 0
    }

    pub(crate) fn set_owned(&mut self, owned: bool) {
        self.set_flag(Self::HAS_OWNER_FLAG, owned);
    }

    /// Returns whether the znode's ACL version (`aversion`) is nonzero.
    pub(crate) fn has_aversion(self) -> bool {
        self.0 & Self::HAS_AVERSION_FLAG != 0
    }

    pub(crate) fn set_has_aversion(&mut self, has_aversion: bool) {
        self.set_flag(Self::HAS_AVERSION_FLAG, has_aversion);
    }

    fn set_flag(&mut self, flag: u32, enabled: bool) {
        self.0 = if enabled {
            self.0 | flag
        } else {
            self.0 & !flag
        };
    }
}

/// The additional state of a znode that has or had children.
pub(crate) struct Directory {
    /// The full path; empty for the root.
    pub(crate) path: Box<str>,
    /// The IDs of the children, in no particular order. When a child is removed, the last child
    /// takes its place.
    pub(crate) children: Vec<u32>,
    /// The number of descendants at any depth.
    pub(crate) descendants: u32,
    /// The total size of the names and data of those descendants.
    pub(crate) descendant_bytes: usize,
    /// The total size of their data alone, which is what a quota limits.
    pub(crate) descendant_data_bytes: usize,
    pub(crate) pzxid: i64,
    /// The number of children ever created. This is the persisted `cversion`, which differs from
    /// the value sent to clients.
    pub(crate) cversion: i32,
    /// The ID of the znode whose children this entry lists.
    pub(crate) node: u32,
    /// The ID of the entry that lists that znode, or a sentinel ID for the root.
    pub(crate) parent: u32,
}

/// The default value marks a vacant slot in the slab.
impl Default for Directory {
    fn default() -> Self {
        Self {
            path: Box::default(),
            children: Vec::new(),
            descendants: 0,
            descendant_bytes: 0,
            descendant_data_bytes: 0,
            pzxid: 0,
            cversion: 0,
            node: 0,
            parent: NO_ID,
        }
    }
}

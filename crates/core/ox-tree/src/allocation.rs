//! Describes the tree's heap allocations to an allocator.

use std::marker::PhantomData;

/// A live allocation of the global allocator that belongs to a tree.
#[derive(Clone, Copy, Debug)]
pub struct Allocation<'a> {
    start: *const u8,
    owner: PhantomData<&'a [u8]>,
}

impl<'a> Allocation<'a> {
    /// Returns the allocation of a `Box`, `Vec`, `String` or `Arc`, given its entire `content`.
    /// Empty content may have none.
    pub(crate) fn of<T>(content: &'a [T]) -> Option<Self> {
        (size_of_val(content) > 0).then_some(Self {
            start: content.as_ptr().cast(),
            owner: PhantomData,
        })
    }

    /// Returns an address within the first 32 bytes of the allocation.
    pub fn as_ptr(self) -> *const u8 {
        self.start
    }
}

/// Returns the capacity to which a hash table with `len` entries shrinks. The margin keeps it from
/// growing again at once.
pub(crate) fn shrunk_capacity(len: usize) -> usize {
    len + len / 4
}

//! A chunked slab that stores values by ID.
//!
//! Invariant: a value keeps its ID, and no operation copies more than one chunk. An ID may be reused
//! after `remove`, and yields the default value until then.

use std::ops::{Index, IndexMut};

/// The ID of the root znode, both in the slab of znodes and in the slab that holds their child
/// lists.
pub(crate) const ROOT_ID: u32 = 0;

/// The sentinel that represents an absent ID.
pub(crate) const NO_ID: u32 = u32::MAX;

/// The number of IDs per chunk. A power of two avoids a division in every access.
const CHUNK_LEN: u16 = 1 << 12;

pub(crate) struct ChunkedSlab<T> {
    /// The values of each chunk by offset. The list of a packed chunk is empty, so the bounds check
    /// of an access also detects packing.
    chunks: Vec<Vec<T>>,
    states: Vec<ChunkState<T>>,
    /// The chunks that are packed or have vacant slots.
    reusable: Vec<usize>,
    len: usize,
    id_upper_bound: u32,
    /// The value of the IDs that a packed chunk omits.
    vacant: T,
}

#[derive(Default)]
struct ChunkState<T> {
    /// The offsets of the vacant slots that occupy memory.
    free: Vec<u16>,
    packed: Option<PackedChunk<T>>,
}

/// A mostly vacant chunk, reduced to the values that it held when it was packed.
struct PackedChunk<T> {
    /// The offset of each value, in ascending order.
    offsets: Vec<u16>,
    values: Vec<T>,
}

#[inline]
fn chunk_and_offset(id: u32) -> (usize, u16) {
    let length = u32::from(CHUNK_LEN);
    let offset = u16::try_from(id % length).expect("less than the chunk length");
    ((id / length) as usize, offset)
}

#[inline]
fn id_at(chunk: usize, offset: u16) -> u32 {
    let id = chunk * usize::from(CHUNK_LEN) + usize::from(offset);
    u32::try_from(id).unwrap_or(NO_ID)
}

impl<T: Default> ChunkedSlab<T> {
    pub(crate) fn new() -> Self {
        Self {
            chunks: Vec::new(),
            states: Vec::new(),
            reusable: Vec::new(),
            len: 0,
            id_upper_bound: 0,
            vacant: T::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the exclusive upper bound of all IDs.
    pub(crate) fn id_upper_bound(&self) -> usize {
        self.id_upper_bound as usize
    }

    pub(crate) fn insert(&mut self, value: T) -> u32 {
        self.len += 1;
        if let Some(&chunk) = self.reusable.last() {
            if self.states[chunk].packed.is_some() {
                self.unpack(chunk);
            }
            let free = &mut self.states[chunk].free;
            let offset = free.pop().expect("a reusable chunk has a vacant slot");
            if free.is_empty() {
                self.reusable.pop();
            }
            self.chunks[chunk][usize::from(offset)] = value;
            return id_at(chunk, offset);
        }
        let id = self.id_upper_bound;
        assert_ne!(id, NO_ID, "the last ID is reserved");
        self.id_upper_bound += 1;
        let (chunk, offset) = chunk_and_offset(id);
        if offset == 0 {
            self.chunks.push(Vec::with_capacity(CHUNK_LEN.into()));
            self.states.push(ChunkState::default());
        }
        self.chunks[chunk].push(value);
        id
    }

    /// Removes a value, leaving the default in its slot until the ID is reused.
    pub(crate) fn remove(&mut self, id: u32) -> T {
        let (chunk, offset) = chunk_and_offset(id);
        let state = &mut self.states[chunk];
        if state.free.is_empty() && state.packed.is_none() {
            self.reusable.push(chunk);
        }
        state.free.push(offset);
        self.len -= 1;
        std::mem::take(&mut self[id])
    }

    /// Returns the first slot from the ID `start` on that occupies memory. It may be vacant.
    pub(crate) fn next_slot(&mut self, start: u32) -> Option<(u32, &mut T)> {
        let mut id = start;
        while id < self.id_upper_bound {
            let (chunk, offset) = chunk_and_offset(id);
            let Some(PackedChunk { offsets, .. }) = &self.states[chunk].packed else {
                return Some((id, &mut self[id]));
            };
            if let Some(&next) = offsets.get(offsets.partition_point(|&other| other < offset)) {
                id = id_at(chunk, next);
                return Some((id, &mut self[id]));
            }
            id = id_at(chunk + 1, 0);
        }
        None
    }

    /// Frees the vacant slots of a chunk if they are the majority. Returns the number of slots that
    /// it has examined, or `None` if there is no such chunk. The chunk that is being filled stays.
    pub(crate) fn pack(&mut self, chunk: usize) -> Option<usize> {
        if chunk >= chunk_and_offset(self.id_upper_bound).0 {
            return None;
        }
        let state = &mut self.states[chunk];
        let slots = (state.packed.as_ref()).map_or(CHUNK_LEN.into(), |packed| packed.values.len());
        if state.free.len() * 2 <= slots {
            state.free.shrink_to_fit();
            return Some(0);
        }
        let ChunkState { free, packed } = std::mem::take(state);
        let old = packed.unwrap_or_else(|| PackedChunk {
            offsets: (0..CHUNK_LEN).collect(),
            values: std::mem::take(&mut self.chunks[chunk]),
        });
        let mut is_free = [false; CHUNK_LEN as usize];
        for &offset in &free {
            is_free[usize::from(offset)] = true;
        }
        let mut new = PackedChunk {
            offsets: Vec::with_capacity(slots - free.len()),
            values: Vec::with_capacity(slots - free.len()),
        };
        for (offset, value) in old.offsets.into_iter().zip(old.values) {
            if !is_free[usize::from(offset)] {
                new.offsets.push(offset);
                new.values.push(value);
            }
        }
        state.packed = Some(new);
        Some(slots)
    }

    /// Gives every ID of a packed chunk a slot again.
    #[cold]
    fn unpack(&mut self, chunk: usize) {
        let state = &mut self.states[chunk];
        let packed = state.packed.take().expect("the chunk is packed");
        let mut stored = packed.offsets.into_iter().zip(packed.values).peekable();
        let slots = (0..CHUNK_LEN).map(|offset| match stored.next_if(|(at, _)| *at == offset) {
            Some((_, value)) => value,
            None => {
                state.free.push(offset);
                T::default()
            }
        });
        self.chunks[chunk] = slots.collect();
    }
}

impl<T> ChunkedSlab<T> {
    #[cold]
    #[inline(never)]
    fn packed_slot(&self, id: u32) -> &T {
        let (chunk, offset) = chunk_and_offset(id);
        let packed = (self.states[chunk].packed.as_ref()).expect("the ID has been issued");
        let position = packed.offsets.binary_search(&offset);
        position.map_or(&self.vacant, |position| &packed.values[position])
    }
}

impl<T> ChunkState<T> {
    #[cold]
    #[inline(never)]
    fn packed_slot_mut(&mut self, offset: u16) -> &mut T {
        let packed = self.packed.as_mut().expect("the ID has been issued");
        let position = packed.offsets.binary_search(&offset);
        &mut packed.values[position.expect("the ID is in use")]
    }
}

impl<T> Index<u32> for ChunkedSlab<T> {
    type Output = T;

    #[inline]
    fn index(&self, id: u32) -> &T {
        let (chunk, offset) = chunk_and_offset(id);
        let slot = self.chunks[chunk].get(usize::from(offset));
        slot.unwrap_or_else(|| self.packed_slot(id))
    }
}

impl<T> IndexMut<u32> for ChunkedSlab<T> {
    #[inline]
    fn index_mut(&mut self, id: u32) -> &mut T {
        let (chunk, offset) = chunk_and_offset(id);
        match self.chunks[chunk].get_mut(usize::from(offset)) {
            Some(slot) => slot,
            None => self.states[chunk].packed_slot_mut(offset),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn ids_are_dense_and_reused() {
        let mut slab = ChunkedSlab::new();
        for value in 0..200_000_u32 {
            assert_eq!(slab.insert(value), value);
        }
        assert_eq!(
            (slab.len(), slab[199_999], slab[65_536]),
            (200_000, 199_999, 65_536)
        );
        assert_eq!(slab.remove(65_536), 65_536);
        assert_eq!((slab.len(), slab[65_536]), (199_999, 0));
        assert_eq!(slab.insert(7), 65_536);
        assert_eq!(slab.insert(8), 200_000);
        assert_eq!((slab.len(), slab[65_536]), (200_001, 7));
    }

    fn slots(slab: &mut ChunkedSlab<u32>) -> Vec<(u32, u32)> {
        let mut next = |start| slab.next_slot(start).map(|(id, value)| (id, *value));
        std::iter::successors(next(0), |(id, _)| next(id + 1)).collect()
    }

    #[test]
    fn packing_frees_vacant_slots_and_keeps_ids() {
        let count = 4 * u32::from(CHUNK_LEN);
        let mut slab = ChunkedSlab::new();
        let mut model: BTreeMap<u32, u32> = (1..=count).map(|n| (slab.insert(n), n)).collect();
        // The second round repacks the chunks, and the third empties two of them.
        for stride in [3, 12, 9000] {
            for (id, value) in model.extract_if(.., |id, _| id % stride != 0) {
                assert_eq!(slab.remove(id), value);
            }
            assert_eq!((0..).map_while(|chunk| slab.pack(chunk)).count(), 4);
            assert_eq!(slots(&mut slab), Vec::from_iter(model.clone()));
            assert!((0..count).all(|id| slab[id] == model.get(&id).copied().unwrap_or(0)));
        }
        assert_eq!(slab.remove(0), model.remove(&0).unwrap());
        while slab.len() < count as usize {
            assert_eq!(model.insert(slab.insert(7), 7), None);
        }
        assert_eq!(slots(&mut slab), Vec::from_iter(model));
        assert_eq!(slab.insert(8), count);
    }

    #[test]
    fn mostly_used_chunk_is_not_packed() {
        let mut slab = ChunkedSlab::new();
        let ids: Vec<u32> = (0..5000).map(|value| slab.insert(value)).collect();
        for &id in ids.iter().step_by(3) {
            slab.remove(id);
        }
        assert_eq!([slab.pack(0), slab.pack(1)], [Some(0), None]);
    }
}

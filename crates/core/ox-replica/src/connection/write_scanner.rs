//! Finds the writes in a connection's input without decoding it.

use ox_proto::{OpCode, clickhouse};

use super::ConnectionState;
use super::framing::PACKET_HEADER_BYTES;

/// A position in a stream of packets.
#[derive(Debug, Default)]
pub(super) struct WriteScanner {
    header: [u8; PACKET_HEADER_BYTES],
    /// How much of the next header has arrived.
    header_bytes: usize,
    /// How much of the current packet precedes it.
    body_bytes: usize,
}

impl WriteScanner {
    /// Returns the position behind the input that `protocol` has been given.
    pub(super) fn after(protocol: &ConnectionState) -> Self {
        let mut scanner = Self {
            body_bytes: protocol.bytes_to_skip,
            ..Self::default()
        };
        scanner.scan(&protocol.partial);
        scanner
    }

    /// Advances over `input`. Returns the offset at which the header of its last write ends, if it has one.
    pub(super) fn scan(&mut self, input: &[u8]) -> Option<usize> {
        let mut last_write = None;
        let mut offset = 0;
        loop {
            let skipped = self.body_bytes.min(input.len() - offset);
            self.body_bytes -= skipped;
            offset += skipped;
            let missing = &mut self.header[self.header_bytes..];
            let count = missing.len().min(input.len() - offset);
            missing[..count].copy_from_slice(&input[offset..offset + count]);
            self.header_bytes += count;
            offset += count;
            if self.header_bytes < PACKET_HEADER_BYTES {
                return last_write;
            }
            if begins_with_write(&self.header) {
                last_write = Some(offset);
            }
            // The decoder rejects an invalid length.
            let prefix = self.header.first_chunk().copied().unwrap_or_default();
            let length = usize::try_from(i32::from_be_bytes(prefix)).unwrap_or(0);
            self.body_bytes = (prefix.len() + length).saturating_sub(PACKET_HEADER_BYTES);
            self.header_bytes = 0;
        }
    }
}

/// Returns whether `input` begins with the header of a request that needs the leader.
pub(super) fn begins_with_write(input: &[u8]) -> bool {
    let header = input.first_chunk::<PACKET_HEADER_BYTES>();
    let Some(&code) = header.and_then(|header| header.last_chunk()) else {
        return false;
    };
    let code = i32::from_be_bytes(code);
    match OpCode::from_code(code) {
        Some(op) => matches!(
            op,
            OpCode::Create
                | OpCode::Create2
                | OpCode::CreateContainer
                | OpCode::CreateTtl
                | OpCode::Delete
                | OpCode::SetData
                | OpCode::SetAcl
                | OpCode::Check
                | OpCode::Multi
                | OpCode::Reconfig
                | OpCode::CloseSession
                | OpCode::Sync
        ),
        None => (clickhouse::CHECK_NOT_EXISTS..=clickhouse::TRY_REMOVE).contains(&code),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a packet whose body looks like the header of a write.
    fn packet(op: OpCode) -> Vec<u8> {
        let fields = [20, 1, op.code(), 8, 1, OpCode::Delete.code()];
        fields.map(i32::to_be_bytes).concat()
    }

    #[test]
    fn write_is_found_however_the_input_is_divided() {
        let input = [OpCode::GetData, OpCode::Delete, OpCode::Exists]
            .map(packet)
            .concat();
        for piece_bytes in 1..=input.len() {
            let mut scanner = WriteScanner::default();
            let pieces = input.chunks(piece_bytes).enumerate();
            let ends = pieces.filter_map(|(n, piece)| Some(n * piece_bytes + scanner.scan(piece)?));
            assert_eq!(Vec::from_iter(ends), [36], "{piece_bytes}");
        }
    }
}

//! Generates requests from pre-encoded templates by patching the digits in the paths.

use ox_jute::{Jute, end_frame, start_frame};
use ox_proto::{
    Acl, CreateMode, CreateRequest, DeleteRequest, MultiHeader, OpCode, ReadRequest, RequestHeader,
    SetDataRequest, Xid,
};

/// An encoded request frame whose paths end in fixed-width numbers.
#[derive(Clone, Debug)]
pub(crate) struct RequestTemplate {
    frame: Vec<u8>,
    /// The offset in the frame at which each path's numeric suffix ends. Each suffix has `width`
    /// digits.
    ends: Vec<usize>,
    width: usize,
}

impl RequestTemplate {
    /// Builds a template for a read request whose path is `prefix` followed by a number.
    pub(crate) fn read(op: OpCode, prefix: &str, width: usize) -> Self {
        Self::read_with_watch(op, prefix, width, false)
    }

    /// Like [`Self::read`], but the request sets a watch if `watch` is `true`.
    pub(crate) fn read_with_watch(op: OpCode, prefix: &str, width: usize, watch: bool) -> Self {
        Self::new(op, width).append_path_record(prefix, |path| ReadRequest { path, watch })
    }

    /// Builds a template for an unconditional setData request with `length` bytes of data.
    pub(crate) fn set_data(prefix: &str, width: usize, length: usize) -> Self {
        Self::new(OpCode::SetData, width)
            .append_path_record(prefix, |path| set_data_request(path, length))
    }

    /// Builds a template for a multi request that contains `op_count` setData operations.
    pub(crate) fn multi_set_data(
        prefix: &str,
        width: usize,
        length: usize,
        op_count: usize,
    ) -> Self {
        let header = MultiHeader {
            r#type: OpCode::SetData.code(),
            done: false,
            err: -1,
        };
        let add = |multi: Self, _| {
            multi
                .append_record(&header)
                .append_path_record(prefix, |path| set_data_request(path, length))
        };
        (0..op_count)
            .fold(Self::new(OpCode::Multi, width), add)
            .append_record(&MultiHeader::TERMINATOR)
    }

    /// Builds a template for a request that creates a persistent znode.
    pub(crate) fn create_znode(prefix: &str, width: usize, length: usize) -> Self {
        Self::new(OpCode::Create, width)
            .append_path_record(prefix, |path| create_request(path, length))
    }

    pub(crate) fn create_ephemeral(prefix: &str, width: usize) -> Self {
        Self::new(OpCode::Create, width).append_path_record(prefix, |path| CreateRequest {
            flags: CreateMode::Ephemeral.flags(),
            ..create_request(path, 0)
        })
    }

    pub(crate) fn delete_znode(prefix: &str, width: usize) -> Self {
        Self::new(OpCode::Delete, width)
            .append_path_record(prefix, |path| DeleteRequest { path, version: -1 })
    }

    fn new(op: OpCode, width: usize) -> Self {
        let (mut frame, ends) = (Vec::new(), Vec::new());
        start_frame(&mut frame);
        Self { frame, ends, width }.append_record(&RequestHeader {
            xid: Xid(0),
            r#type: op.code(),
        })
    }

    /// Appends a record whose first field is a path.
    fn append_path_record<T: Jute>(
        mut self,
        prefix: &str,
        record: impl FnOnce(String) -> T,
    ) -> Self {
        let path = prefix.to_owned() + &"0".repeat(self.width);
        self.ends.push(self.frame.len() + 4 + path.len());
        self.append_record(&record(path))
    }

    fn append_record(mut self, record: &impl Jute) -> Self {
        record.encode(&mut self.frame);
        end_frame(&mut self.frame, 0);
        self
    }

    /// Appends the request frame to `out`, calling `next_suffix` to get the numeric suffix of each
    /// path.
    pub(crate) fn write(&self, mut next_suffix: impl FnMut() -> u64, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&self.frame);
        for &end in &self.ends {
            let mut number = next_suffix();
            for digit in out[start..][end - self.width..end].iter_mut().rev() {
                *digit = b'0' + u8::try_from(number % 10).expect("a digit");
                number /= 10;
            }
        }
    }
}

/// Returns a request for a persistent znode with the open ACL and `length` bytes of data.
pub(crate) fn create_request(path: String, length: usize) -> CreateRequest {
    CreateRequest {
        path,
        data: Some(vec![b'x'; length].into()),
        acl: Some(vec![Acl::world(Acl::ALL).into()]),
        flags: CreateMode::Persistent.flags(),
    }
}

pub(crate) fn set_data_request(path: String, length: usize) -> SetDataRequest {
    SetDataRequest {
        path,
        data: Some(vec![b'x'; length].into()),
        version: -1,
    }
}

/// A seeded xorshift random number generator.
#[derive(Clone, Debug)]
pub(crate) struct XorshiftRng(u64);

impl XorshiftRng {
    pub(crate) fn new(seed: u64) -> Self {
        // Xorshift needs a seed other than zero.
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// Returns a random number in `0..limit`.
    pub(crate) fn next_below(&mut self, limit: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 11) % limit
    }

    /// Returns one of the values, each with a probability proportional to its weight.
    pub(crate) fn choose<T: Copy>(&mut self, weighted: &[(T, u64)]) -> T {
        let mut rest = self.next_below(weighted.iter().map(|(_, weight)| weight).sum());
        for &(value, weight) in weighted {
            if rest < weight {
                return value;
            }
            rest -= weight;
        }
        unreachable!("the number is below the sum of the weights")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ox_jute::{Decoder, FrameSplitter};

    #[test]
    fn template_produces_complete_requests() {
        let mut out = Vec::new();
        let template = RequestTemplate::create_znode("/f/n", 7, 100);
        template.write(|| 123, &mut out);
        template.write(|| 9_999_999, &mut out);
        let mut frames = FrameSplitter::new(&out, 1 << 20);
        for path in ["/f/n0000123", "/f/n9999999"] {
            let mut decoder = Decoder::new(frames.next_frame().unwrap().unwrap());
            let header = RequestHeader::decode(&mut decoder).unwrap();
            assert_eq!(header.r#type, 1);
            let request = CreateRequest::decode(&mut decoder).unwrap();
            assert_eq!(request.path, path);
            assert_eq!(request.data.as_deref(), Some(&[b'x'; 100][..]));
            assert!(decoder.remaining().is_empty());
        }
        assert!(frames.remaining().is_empty());
    }
}

//! Decodes a client protocol response.

use ox_jute::{Decoder, Jute};
use ox_proto::{ErrorCode, MultiHeader, OpCode, ReplyHeader};

/// A length-prefixed response frame.
#[derive(Debug)]
pub(crate) struct ReplyFrame(pub(crate) Vec<u8>);

impl ReplyFrame {
    /// Fails with the error code in the reply header if the request did not succeed.
    pub(crate) fn check_error_code(&self) -> Result<(), ErrorCode> {
        self.body_decoder().map(|_| ())
    }

    /// Decodes the record that follows the reply header.
    pub(crate) fn decode_record<T: Jute>(&self) -> Result<T, ErrorCode> {
        T::decode(&mut self.body_decoder()?).map_err(|_| ErrorCode::MarshallingError)
    }

    /// Checks the response to a multi of delete operations. The error includes the index of the
    /// operation that failed, unless the request as a whole was rejected.
    pub(crate) fn check_deletions(&self) -> Result<(), (Option<usize>, ErrorCode)> {
        let mut input = self.body_decoder().map_err(|error| (None, error))?;
        let malformed = |_| (None, ErrorCode::MarshallingError);
        for index in 0.. {
            let header = MultiHeader::decode(&mut input).map_err(malformed)?;
            // After a failure, every result is an error code: zero before the failed operation.
            if header.done || header.r#type != OpCode::Error.code() {
                break;
            }
            let code = i32::decode(&mut input).map_err(malformed)?;
            if code != 0 {
                let error = ErrorCode::from_code(code).unwrap_or(ErrorCode::SystemError);
                return Err((Some(index), error));
            }
        }
        Ok(())
    }

    fn body_decoder(&self) -> Result<Decoder<'_>, ErrorCode> {
        let mut input = Decoder::new(self.0.get(4..).unwrap_or_default());
        match ReplyHeader::decode(&mut input) {
            Ok(header) if header.err == 0 => Ok(input),
            Ok(header) => Err(ErrorCode::from_code(header.err).unwrap_or(ErrorCode::SystemError)),
            Err(_) => Err(ErrorCode::MarshallingError),
        }
    }
}

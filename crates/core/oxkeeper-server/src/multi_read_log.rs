//! Counts and logs the multiReads that a limit has rejected.

use ox_config::keys;
use ox_jute::{Decoder, Jute as _};
use ox_proto::{ErrorCode, ReplyHeader};

use crate::clients::client::ClientHandle;
use crate::context::ServerContext;
use crate::diagnostics::MultiReadLog;

impl MultiReadLog {
    /// Records a rejection if `frame`, the response to a multiRead of `ops` operations, is one.
    #[inline(never)]
    pub(crate) fn record_response(
        &self,
        context: &ServerContext,
        client: &ClientHandle,
        ops: usize,
        frame: &[u8],
    ) {
        let header = ReplyHeader::decode(&mut Decoder::new(&frame[4..]));
        if header.is_ok_and(|header| header.err == ErrorCode::BadArguments.code()) {
            self.record_rejection(context, client, ops);
        }
    }

    pub(crate) fn record_rejection(
        &self,
        context: &ServerContext,
        client: &ClientHandle,
        ops: usize,
    ) {
        let metrics = &context.metrics;
        metrics.ext_multi_read_rejections_total.add(1);
        let max_ops = context.current_config().extensions().multi_read_max_ops;
        let (limiter, key) = if max_ops.is_some_and(|max| max < ops) {
            (&self.too_many_ops, keys::MULTI_READ_MAX_OPS)
        } else {
            (&self.too_large, keys::MULTI_READ_MAX_RESPONSE_BYTES)
        };
        if let Some(count) = limiter.record_event() {
            tracing::warn!(
                client = %client.address,
                ops,
                count,
                "rejected a multiRead that exceeds {key}; raise that limit or send smaller batches"
            );
        }
    }
}

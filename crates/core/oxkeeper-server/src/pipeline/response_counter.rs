//! Accumulates response metrics locally, to reduce cache contention on the shared counters.

use ox_metrics::Metrics;
use ox_metrics::operations::OperationCounts;
use ox_proto::OpCode;

/// Response statistics that have not been added to the metrics yet.
pub(crate) struct ResponseCounter<'a> {
    metrics: &'a Metrics,
    responses: usize,
    bytes: usize,
    operations: OperationCounts,
    /// The current sequence of consecutive reads, or consecutive writes, that have the same
    /// latency.
    run: EqualLatencyGroup,
    sizes: Option<ResponseSizes>,
}

#[derive(Default)]
struct EqualLatencyGroup {
    write: bool,
    latency_micros: i64,
    responses: u64,
}

/// Response sizes in bytes, excluding the length prefix.
struct ResponseSizes {
    smallest: usize,
    largest: usize,
    last: usize,
}

impl<'a> ResponseCounter<'a> {
    pub(crate) fn new(metrics: &'a Metrics) -> Self {
        Self {
            metrics,
            responses: 0,
            bytes: 0,
            operations: OperationCounts::default(),
            run: EqualLatencyGroup::default(),
            sizes: None,
        }
    }

    /// Returns the number of responses.
    pub(crate) fn response_count(&self) -> usize {
        self.responses
    }

    /// Adds a response to the statistics. `frame` is the encoded response, without any shared copy.
    #[inline]
    pub(crate) fn record_response(
        &mut self,
        op: OpCode,
        is_write: bool,
        latency_micros: i64,
        frame: &[u8],
    ) {
        if !is_write || is_success_response(frame) {
            self.operations.increment(op);
        }
        if (is_write, latency_micros) != (self.run.write, self.run.latency_micros) {
            self.record_latency_group();
            self.run = EqualLatencyGroup {
                write: is_write,
                latency_micros,
                responses: 0,
            };
        }
        self.run.responses += 1;
        self.responses += 1;
        let last = ox_replica::frame_body_len(frame);
        self.bytes += last;
        let (smallest, largest) = match &self.sizes {
            Some(sizes) => (sizes.smallest.min(last), sizes.largest.max(last)),
            None => (last, last),
        };
        self.sizes = Some(ResponseSizes {
            smallest,
            largest,
            last,
        });
    }

    /// Records the creation of a session, whose response is counted elsewhere.
    pub(crate) fn record_new_session(&mut self, latency_micros: i64) {
        self.operations.increment(OpCode::CreateSession);
        let micros = u64::try_from(latency_micros).unwrap_or(0);
        self.metrics.record_writes(micros, 1);
    }

    /// Adds the accumulated values to the metrics.
    pub(crate) fn flush_to_metrics(self) {
        self.metrics.operations.add_batch(&self.operations);
        let Some(sizes) = &self.sizes else {
            return;
        };
        self.record_latency_group();
        for size in [sizes.smallest, sizes.largest, sizes.last] {
            self.metrics.client_response_size.record(size);
        }
        let count = |number| u64::try_from(number).unwrap_or(0);
        self.metrics.packets_sent.add(count(self.responses));
        self.metrics.response_bytes.add(count(self.bytes));
    }

    fn record_latency_group(&self) {
        let EqualLatencyGroup {
            write,
            latency_micros,
            responses,
        } = self.run;
        if responses == 0 {
            return;
        }
        let micros = u64::try_from(latency_micros).unwrap_or(0);
        if write {
            self.metrics.record_writes(micros, responses)
        } else {
            self.metrics.record_reads(micros, responses)
        }
    }
}

/// Returns whether the header of a response frame indicates success.
pub(super) fn is_success_response(frame: &[u8]) -> bool {
    frame.get(16..20) == Some(&[0; 4])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batched_metrics_match_individual_updates() {
        let metrics = Metrics::default();
        ResponseCounter::new(&metrics).flush_to_metrics();
        assert_eq!(metrics.client_response_size.last(), -1);
        let mut count = ResponseCounter::new(&metrics);
        for (op, latency_ms, length, error) in [
            (OpCode::Create, 0, 20, -110),
            (OpCode::Create, 0, 104, 0),
            (OpCode::Exists, 0, 24, -101),
            (OpCode::GetData, 3, 44, 0),
            (OpCode::GetData, 3, 44, 0),
            (OpCode::Create2, 7, 54, 0),
        ] {
            let mut frame = vec![0; length];
            frame[16..20].copy_from_slice(&i32::to_be_bytes(error));
            let write = matches!(op, OpCode::Create | OpCode::Create2);
            count.record_response(op, write, latency_ms * 1000, &frame);
        }
        assert_eq!(count.response_count(), 6);
        count.flush_to_metrics();
        let (reads, writes) = (&metrics.readlatency, &metrics.updatelatency);
        let both = [reads, writes].map(|latency| latency.summary());
        assert_eq!(
            both.map(|summary| (summary.count(), summary.sum())),
            [(3, 6), (3, 7)]
        );
        assert_eq!((metrics.latency.count(), metrics.latency.max()), (6, 7));
        let sizes = &metrics.client_response_size;
        assert_eq!([sizes.min(), sizes.max(), sizes.last()], [16, 100, 50]);
        assert_eq!(metrics.packets_sent.value(), 6);
        assert_eq!(metrics.response_bytes.value(), 266);
        let mut uses = metrics.operations.counts_by_metric_name();
        uses.retain(|(_, uses)| *uses != 0);
        // The failed create is not counted, but the failed read is.
        let expected = [("total", 5), ("create", 2), ("exists", 1), ("get_data", 2)];
        assert_eq!(uses, expected);
    }
}

//! Prints log records, and any corruption or gaps, as text or JSON lines.

use std::io::{self, Write};
use std::path::Path;

use ox_command::output::{ToolOutcome, write_json_line};
use ox_proto::{TxnRecord, Zxid};
use ox_txnlog::CallerError;

use crate::filter::TxnFilter;
use crate::logs::{
    CorruptRegion, LogFilesCursor, LogItem, format_location, is_gap, lacks_epoch_start,
};
use crate::{describe, json};

/// Prints log records and tracks whether the logs were intact.
pub(crate) struct LogDumper<'a, W> {
    pub out: &'a mut W,
    pub filter: &'a TxnFilter,
    /// Whether to print JSON lines instead of text.
    pub json: bool,
    pub verdict: ToolOutcome,
    last: Option<Zxid>,
    /// The number of records in the current file, including those filtered out.
    records: u64,
}

impl<'a, W: Write> LogDumper<'a, W> {
    pub(crate) fn new(out: &'a mut W, filter: &'a TxnFilter, json: bool) -> Self {
        Self {
            out,
            filter,
            json,
            verdict: ToolOutcome::Good,
            last: None,
            records: 0,
        }
    }

    /// Prints all records that are currently available.
    pub(crate) fn print_all(&mut self, logs: &mut LogFilesCursor) -> Result<(), CallerError> {
        while let Some(found) = logs.next_item()? {
            self.print_item(logs.path(), &found)?;
        }
        Ok(())
    }

    /// Advances past all records that are currently available, without printing them.
    pub(crate) fn skip_all(&mut self, logs: &mut LogFilesCursor) -> Result<(), CallerError> {
        while let Some(found) = logs.next_item()? {
            match found {
                LogItem::Record { record, .. } => self.last = Some(record.header.zxid),
                LogItem::Corrupt(_) | LogItem::End { .. } | LogItem::NotALog(_) => {}
            }
        }
        Ok(())
    }

    fn print_item(&mut self, path: &Path, item: &LogItem) -> io::Result<()> {
        match item {
            LogItem::Record { offset, record } => {
                self.report_gap(path, *offset, record.header.zxid)?;
                self.print_record(path, *offset, record)
            }
            LogItem::Corrupt(region) => self.print_corruption(path, region),
            LogItem::End { offset, torn } => {
                if let Some(torn) = torn {
                    self.print_corruption(path, torn)?;
                }
                let records = std::mem::take(&mut self.records);
                if self.json {
                    Ok(())
                } else {
                    writeln!(
                        self.out,
                        "# {}: end of log after {}",
                        format_location(path, *offset),
                        ox_command::text::format_count(records, "record")
                    )
                }
            }
            LogItem::NotALog(kind) => {
                self.verdict = ToolOutcome::Bad;
                let text = format!("the file is {kind}");
                self.print_problem(path, 0, &text)
            }
        }
    }

    fn print_record(&mut self, path: &Path, offset: u64, record: &TxnRecord) -> io::Result<()> {
        self.records += 1;
        if !self.filter.matches(record) {
            return Ok(());
        }
        if self.json {
            write_json_line(self.out, &json::JsonRecord::new(path, offset, record))
        } else {
            writeln!(self.out, "{}", describe::describe_record(record))
        }
    }

    fn report_gap(&mut self, path: &Path, offset: u64, next_zxid: Zxid) -> io::Result<()> {
        let last = self.last.replace(next_zxid);
        let Some(before) = last else {
            return Ok(());
        };
        if is_gap(last, next_zxid) {
            self.verdict = ToolOutcome::Bad;
        } else if !lacks_epoch_start(before, next_zxid) {
            return Ok(());
        }
        let text = if before < next_zxid {
            format!("the records between {before} and {next_zxid} are missing")
        } else {
            format!("zxid {next_zxid} is out of order after {before}")
        };
        self.print_problem(path, offset, &text)
    }

    fn print_corruption(&mut self, path: &Path, region: &CorruptRegion) -> io::Result<()> {
        self.verdict = ToolOutcome::Bad;
        let record = region.decode_record();
        if let Some(record) = &record {
            self.last = Some(record.header.zxid);
        }
        if self.json {
            let line = json::JsonCorruptRegion::new(path, region, record.as_ref());
            return write_json_line(self.out, &line);
        }
        let next = match region.next {
            Some(next) => format!("the next valid record is at offset {next}"),
            None => "no valid record follows in this file".to_owned(),
        };
        writeln!(
            self.out,
            "# {}: {}; {next}",
            format_location(path, region.offset),
            region.why
        )?;
        match (record, region.payload_intact) {
            (Some(record), true) => writeln!(
                self.out,
                "# the payload matches its checksum: {}",
                describe::describe_record(&record)
            ),
            (Some(record), false) => writeln!(
                self.out,
                "# the payload may be corrupt: {}",
                describe::describe_record(&record)
            ),
            (None, _) => Ok(()),
        }
    }

    /// Prints a problem that does not belong to a single record, such as a zxid gap.
    fn print_problem(&mut self, path: &Path, offset: u64, text: &str) -> io::Result<()> {
        if self.json {
            write_json_line(self.out, &json::JsonLogProblem::new(path, offset, text))
        } else {
            writeln!(self.out, "# {}: {text}", format_location(path, offset))
        }
    }
}

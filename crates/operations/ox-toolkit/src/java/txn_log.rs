//! `TxnLogToolkit`: dumps a log, fixes bad checksums, or chops a log at a zxid.

use std::ffi::OsString;
use std::io::{self, BufRead, Write};
use std::path::{Path, PathBuf};

use jiff::tz::TimeZone;
use ox_command::file_type::{FileKind, PathError};
use ox_commons_cli::{OptionSet, flag_option, parse, value_option};
use ox_jute::Jute;
use ox_proto::Zxid;
use ox_txnlog::{CallerError, EntryDefect, LogFile, RealDisk, push_entry};

use super::text::format_txn_record;
use super::tool::{EscapingStdout, ToolResult};
use crate::logs::format_location;
use crate::new_file::AtomicFileWriter;
use crate::time::local_time_zone;

const TXN_LOG_TOOL_OPTIONS: OptionSet = OptionSet::new(&[
    flag_option("h").with_long_name("help"),
    flag_option("r").with_long_name("recover"),
    flag_option("v").with_long_name("verbose"),
    flag_option("d").with_long_name("dump"),
    flag_option("y").with_long_name("yes"),
    flag_option("c").with_long_name("chop"),
    value_option("z").with_long_name("zxid"),
]);

const HELP_TEXT: &str = "\
usage: TxnLogToolkit [-dhrvc] <txn_log_file_name> (-z <zxid>)
 -c,--chop         Chop mode. Chop txn file to a zxid.
 -d,--dump         Dump mode. Dump all entries of the log file with printing the content of a nodepath (default)
 -h,--help         Print help message
 -r,--recover      Recovery mode. Re-calculate CRC for broken entries.
 -v,--verbose      Be verbose in recovery mode: print all entries, not just fixed ones.
 -y,--yes          Non-interactive mode: repair all CRC errors without asking
 -z,--zxid <arg>   Used with chop. Zxid to which to chop.
";

pub(super) fn run(arguments: &[String], out: &mut EscapingStdout) -> ToolResult {
    let parsed = match parse(&TXN_LOG_TOOL_OPTIONS, arguments) {
        Ok(parsed) => parsed,
        Err(error) => {
            eprintln!("{error}\n");
            out.print_text(HELP_TEXT)?;
            return Ok(1);
        }
    };
    let path = match parsed.arg(0) {
        _ if parsed.has_option("h") => {
            out.print_text(HELP_TEXT)?;
            return Ok(0);
        }
        None => {
            out.print_text(HELP_TEXT)?;
            return Ok(1);
        }
        Some(path) => PathBuf::from(path),
    };
    if !path.exists() {
        eprintln!("File doesn't exist or not readable: {}", path.display());
        return Ok(1);
    }
    match parsed.last_value("z").filter(|_| parsed.has_option("c")) {
        Some(zxid) => chop_log(&path, parse_zxid(zxid)?, out),
        None => {
            let mode = match (parsed.has_option("r"), parsed.has_option("y")) {
                (false, _) => ToolMode::Dump,
                (true, fix_all) => ToolMode::Recover {
                    fix_all,
                    verbose: parsed.has_option("v"),
                },
            };
            dump_log(&path, mode, out)
        }
    }
}

/// Parses a zxid like Java's `Long.decode`: decimal, hexadecimal after `0x` or `#`, or octal after
/// `0`.
fn parse_zxid(text: &str) -> Result<Zxid, String> {
    let (digits, radix) = match (text.strip_prefix("0x"), text.strip_prefix("0X")) {
        (Some(hex), _) | (_, Some(hex)) => (hex, 16),
        _ => match (text.strip_prefix('#'), text.strip_prefix('0')) {
            (Some(hex), _) => (hex, 16),
            (None, Some(octal)) if !octal.is_empty() => (octal, 8),
            _ => (text, 10),
        },
    };
    let zxid = i64::from_str_radix(digits, radix)
        .ok()
        .filter(|&zxid| zxid >= 0);
    zxid.map(Zxid)
        .ok_or_else(|| format!("invalid zxid {text}; expected a value such as 0x200000011"))
}

#[derive(Clone, Copy)]
enum ToolMode {
    Dump,
    Recover { fix_all: bool, verbose: bool },
}

fn open(path: &Path, out: &mut EscapingStdout) -> Result<LogFile, CallerError> {
    let log = LogFile::open(&RealDisk, path.to_path_buf());
    let Ok(log) = log? else {
        return Err(Box::new(PathError::Kind {
            path: path.to_path_buf(),
            found: FileKind::detect(path)?,
            wanted: "a transaction log",
        }));
    };
    let header = log.header();
    out.print_line(&format!(
        "ZooKeeper Transactional Log File with dbid {} txnlog format version {}",
        header.dbid, header.version
    ))?;
    Ok(log)
}

fn append_path_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(path);
    name.push(suffix);
    name.into()
}

fn dump_log(path: &Path, mode: ToolMode, out: &mut EscapingStdout) -> ToolResult {
    let fixed = append_path_suffix(path, ".fixed");
    let mut copy = None;
    if let ToolMode::Recover { .. } = mode {
        if fixed.exists() {
            let fixed = fixed.display();
            eprintln!("Recovery file {fixed} already exists or not writable");
            return Ok(1);
        }
        copy = Some(AtomicFileWriter::create(&fixed)?);
    }
    let mut log = open(path, out)?;
    if let Some(copy) = &mut copy {
        let mut header = Vec::new();
        log.header().encode(&mut header);
        copy.write(&header)?;
    }
    let mut entries = EntryPrinter {
        out,
        mode,
        zone: local_time_zone(),
        repaired: 0,
    };
    let mut count = 0;
    loop {
        let offset = log.offset();
        let mut entry = Vec::new();
        match log.next_record()? {
            Ok(_) => {
                entries
                    .print_valid_entry(log.payload())
                    .map_err(|why| format_error_at_offset(path, offset, &why))?;
                push_entry(log.payload(), &mut entry);
            }
            Err(damage @ EntryDefect::Checksum) => {
                let payload = log.payload().to_vec();
                let is_repaired = entries.print_corrupt_entry(&payload);
                let Some(is_repaired) =
                    is_repaired.map_err(|why| format_error_at_offset(path, offset, &why))?
                else {
                    eprintln!("Recovery aborted.");
                    return Ok(0);
                };
                push_entry(&payload, &mut entry);
                if !is_repaired {
                    // Any incorrect checksum preserves the record's corruption.
                    entry[0] = 1;
                }
                log.skip_corrupt_region(damage)?;
            }
            Err(EntryDefect::EndByte(_)) => {
                let payload = log.payload().to_vec();
                let payload_intact = log
                    .skip_corrupt_region(EntryDefect::EndByte(0))?
                    .salvaged
                    .is_some();
                let printed = if payload_intact {
                    entries.print_valid_entry(&payload)
                } else {
                    entries.print_corrupt_entry(&payload).map(|_| ())
                };
                printed.map_err(|why| format_error_at_offset(path, offset, &why))?;
                entries.out.out.flush()?;
                eprintln!("Last transaction was partial.");
                return Ok(1);
            }
            Err(damage @ (EntryDefect::Length(_) | EntryDefect::Short)) => {
                return Err(format_error_at_offset(path, offset, &damage).into());
            }
            Err(
                EntryDefect::End
                | EntryDefect::Zeros
                | EntryDefect::Truncated
                | EntryDefect::NoLength,
            ) => break,
        }
        if let Some(copy) = &mut copy {
            copy.write(&entry)?;
        }
        count += 1;
    }
    let repaired = entries.repaired;
    out.print_line(&format!("EOF reached after {count} txns."))?;
    if let Some(copy) = copy {
        copy.finish()?;
        let fixed = fixed.display();
        out.print_line(&format!(
            "Recovery file {fixed} has been written with {repaired} fixed CRC error(s)"
        ))?;
    }
    Ok(0)
}

fn format_error_at_offset(path: &Path, offset: u64, reason: &dyn std::fmt::Display) -> String {
    format!("{}: {reason}", format_location(path, offset))
}

/// Prints log entries and asks the user whether to fix each corrupt entry.
struct EntryPrinter<'a> {
    out: &'a mut EscapingStdout,
    mode: ToolMode,
    zone: TimeZone,
    repaired: u32,
}

type PrintResult<T> = Result<T, CallerError>;

impl EntryPrinter<'_> {
    fn print_valid_entry(&mut self, payload: &[u8]) -> PrintResult<()> {
        if let ToolMode::Dump | ToolMode::Recover { verbose: true, .. } = self.mode {
            let text = format_txn_record(payload, &self.zone)?;
            self.out.print_text(&text)?;
        }
        Ok(())
    }

    /// Prints a record with a bad checksum. Returns whether to fix it, or `None` to abort the
    /// recovery.
    fn print_corrupt_entry(&mut self, payload: &[u8]) -> PrintResult<Option<bool>> {
        let text = format_txn_record(payload, &self.zone)?;
        let is_repaired = match self.mode {
            ToolMode::Dump => {
                self.out.print_text(&format!("CRC ERROR - {text}"))?;
                false
            }
            ToolMode::Recover { fix_all: true, .. } => {
                self.out.print_text(&format!("CRC FIXED - {text}"))?;
                true
            }
            ToolMode::Recover { .. } => {
                self.out.print_text(&format!("CRC ERROR - {text}"))?;
                match self.prompt_for_fix()? {
                    Some(answer) => answer,
                    None => return Ok(None),
                }
            }
        };
        self.repaired += u32::from(is_repaired);
        self.print_valid_entry(payload)?;
        Ok(Some(is_repaired))
    }

    fn prompt_for_fix(&mut self) -> PrintResult<Option<bool>> {
        loop {
            self.out
                .print_text("Would you like to fix it (Yes/No/Abort) ? ")?;
            self.out.out.flush()?;
            let mut line = String::new();
            if io::stdin().lock().read_line(&mut line)? == 0 {
                return Err(
                    "unexpected end of standard input; pass -y to fix all records without \
                 prompting"
                        .into(),
                );
            }
            match line.trim_start().chars().next() {
                Some('y' | 'Y') => return Ok(Some(true)),
                Some('n' | 'N') => return Ok(Some(false)),
                Some('a' | 'A') => return Ok(None),
                _ => {}
            }
        }
    }
}

/// Copies the records up to and including `zxid`, provided that the log contains it and at least
/// one later record.
fn chop_log(path: &Path, zxid: Zxid, out: &mut EscapingStdout) -> ToolResult {
    let target = append_path_suffix(path, &format!(".chopped{}", zxid.0));
    let mut copy = AtomicFileWriter::create(&target)?;
    let mut log = open(path, out)?;
    let mut bytes = Vec::new();
    log.header().encode(&mut bytes);
    copy.write(&bytes)?;
    let (mut count, mut before) = (0, None);
    let failed = || {
        let name = path.file_name().unwrap_or_default().display();
        format!("Got exception: Failed to chop {name}")
    };
    loop {
        let offset = log.offset();
        let next = match log.next_record()? {
            Ok(next) => next,
            Err(
                EntryDefect::End
                | EntryDefect::Zeros
                | EntryDefect::Truncated
                | EntryDefect::NoLength,
            ) => {
                out.print_line(&format!("EOF reached after {count} txns."))?;
                out.print_line(&failed())?;
                return Ok(1);
            }
            Err(damage) => return Err(format_error_at_offset(path, offset, &damage).into()),
        };
        if let Some(gap) = before.and_then(|before| describe_gap(before, next)) {
            out.print_line(&gap)?;
        }
        if next > zxid {
            if before != Some(zxid) {
                out.print_line(&format!("This log does not contain zxid {:x}", zxid.0))?;
                out.print_line(&failed())?;
                return Ok(1);
            }
            copy.finish()?;
            let zxid = zxid.0;
            out.print_line(&format!("Chopping at {zxid:x} new log has {count} records"))?;
            return Ok(0);
        }
        bytes.clear();
        push_entry(log.payload(), &mut bytes);
        copy.write(&bytes)?;
        count += 1;
        before = Some(next);
    }
}

fn describe_gap(previous_zxid: Zxid, next_zxid: Zxid) -> Option<String> {
    let kind = if next_zxid.epoch() == previous_zxid.epoch() {
        (next_zxid.0 != previous_zxid.0 + 1).then_some("intra")?
    } else {
        (next_zxid.counter() != 1).then_some("inter")?
    };
    let (previous_zxid, next_zxid) = (previous_zxid.0, next_zxid.0);
    Some(format!(
        "There is {kind}-epoch gap between {previous_zxid:x} and {next_zxid:x}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zxids_parse_like_long_decode() {
        for text in ["16", "0x10", "0X10", "#10", "020"] {
            assert_eq!(parse_zxid(text), Ok(Zxid(16)), "{text}");
        }
        assert_eq!(parse_zxid("0"), Ok(Zxid(0)));
        assert!(parse_zxid("1f").is_err() && parse_zxid("-1").is_err());
    }
}

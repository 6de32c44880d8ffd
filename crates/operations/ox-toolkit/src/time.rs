//! Parses and formats timestamps.

use std::fmt;

use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{Span, SpanRelativeTo, Timestamp, Unit};

/// Parses a date or a date and time into milliseconds since the Unix epoch. Without an offset, the
/// local time zone is used. Examples: `2026-11-22`, `2026-11-22 10:00`, `2026-11-22T10:00:20.5Z`.
pub fn parse_timestamp(text: &str) -> Result<i64, String> {
    let exact = text.parse::<Timestamp>().ok();
    let local = || {
        let time = text.parse::<DateTime>().ok()?;
        Some(time.to_zoned_datetime(local_time_zone()).ok()?.timestamp())
    };
    let parsed = exact.or_else(local).ok_or_else(|| {
        "expected a time such as 2026-11-22, 2026-11-22T10:00 or 2026-11-22T10:00:20Z".to_owned()
    })?;
    Ok(parsed.as_millisecond())
}

/// Parses a time like [`parse_timestamp`], or a duration before now, such as `90s`, `1h` or `2d`.
pub fn parse_since(text: &str) -> Result<i64, String> {
    parse_since_at(text, Timestamp::now())
}

fn parse_since_at(text: &str, now: Timestamp) -> Result<i64, String> {
    let relative = || {
        let span = text.parse::<Span>().ok()?.abs();
        let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
        Some(now.checked_sub(duration).ok()?.as_millisecond())
    };
    parse_timestamp(text).or_else(|error| {
        // jiff would read the time of day 10:00:20 as ten hours.
        let since = relative().filter(|_| !text.contains(':'));
        since.ok_or_else(|| format!("{error}, or a duration such as 90s, 1h or 2d"))
    })
}

/// Formats a timestamp in the local time zone, with its UTC offset.
pub fn format_local_time(ms: i64) -> impl fmt::Display {
    let zone = local_time_zone();
    fmt::from_fn(move |f| match Timestamp::from_millisecond(ms) {
        Ok(time) => {
            let time = time.to_zoned_datetime(zone.clone());
            write!(f, "{}", time.strftime("%Y-%m-%dT%H:%M:%S%.3f%:z"))
        }
        Err(_) => write!(f, "{ms} ms"),
    })
}

/// Formats a timestamp in UTC. An out-of-range value is printed as a plain number.
pub fn format_utc_time(ms: i64) -> String {
    let time = Timestamp::from_millisecond(ms).and_then(|time| time.round(Unit::Millisecond));
    time.map_or_else(
        |_| ms.to_string(),
        |time| time.strftime("%Y-%m-%dT%H:%M:%S%.3fZ").to_string(),
    )
}

/// Returns the local time zone.
pub fn local_time_zone() -> TimeZone {
    TimeZone::try_system().unwrap_or(TimeZone::UTC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_timestamps_round_trip() {
        let ms = 1_795_341_592_123;
        assert_eq!(format_utc_time(ms), "2026-11-22T09:59:52.123Z");
        assert_eq!(parse_timestamp(&format_utc_time(ms)), Ok(ms));
        assert_eq!(parse_timestamp(&format_local_time(ms).to_string()), Ok(ms));
        assert_eq!(
            parse_timestamp("2026-11-22T10:00+01:00"),
            Ok(1_795_338_000_000)
        );
        assert_eq!(
            parse_timestamp("2026-11-22 10:00"),
            parse_timestamp("2026-11-22T10:00:00")
        );
        assert!(parse_timestamp("2026-11-22").is_ok());
        assert!(
            parse_timestamp("yesterday")
                .unwrap_err()
                .starts_with("expected a time")
        );
    }

    #[test]
    fn since_is_a_time_or_a_duration() {
        let parse = |text| parse_since_at(text, Timestamp::UNIX_EPOCH);
        assert_eq!(parse("1970-01-01T00:00:01Z"), Ok(1000));
        for (text, seconds) in [
            ("90s", 90),
            ("1h30m", 5400),
            ("1h ago", 3600),
            ("2d", 172_800),
        ] {
            assert_eq!(parse(text), Ok(-1000 * seconds), "{text}");
        }
        for text in ["", "5", "10:00:20", "1mo", "7000000d"] {
            assert!(parse(text).unwrap_err().contains("or a duration"), "{text}");
        }
    }

    #[test]
    fn out_of_range_time_prints_as_a_number() {
        assert_eq!(format_utc_time(i64::MAX), i64::MAX.to_string());
        assert_eq!(
            format_local_time(i64::MIN).to_string(),
            format!("{} ms", i64::MIN)
        );
    }
}

//! Parses durations on the command line.

use std::time::Duration;

pub fn parse_duration(text: &str) -> Result<Duration, &'static str> {
    let parsed = text.parse::<jiff::SignedDuration>().ok();
    parsed
        .filter(|duration| duration.as_secs() >= 1)
        .map(jiff::SignedDuration::unsigned_abs)
        .ok_or("expected at least one second, with a unit, such as 90s, 10m or 24h")
}

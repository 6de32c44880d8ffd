//! `oxkeeper cluster throttle`: sets or lifts a temporary rate rule.

use std::num::NonZeroU32;
use std::time::Duration;

use ox_admin::cluster::{AppliedRule, Command};
use ox_command::output::format_json;
use ox_command::text::escape_message;
use ox_config::RateScope;
use ox_server::service::TemporaryLimit;

use crate::tables::format_duration;
use crate::target::{Target, TargetArgs};
use crate::{EXIT_DEGRADED, Outcome};

#[derive(clap::Args)]
pub struct ThrottleArgs {
    #[command(flatten)]
    pub(super) member: TargetArgs,
    /// Requests per second on each member, or "off" to lift the rule
    #[arg(value_parser = parse_rate)]
    rate: Rate,
    /// A subtree, a user or an address range, such as /app, digest:bob or ip:10.0.0.0/24
    target: String,
    /// How long the rule lasts, such as 90s, 30m or 2h. Required unless RATE is "off"
    #[arg(long = "for", value_name = "DURATION", value_parser = ox_command::duration::parse_duration)]
    duration: Option<Duration>,
}

#[derive(Clone, Copy)]
enum Rate {
    PerSecond(NonZeroU32),
    Off,
}

fn parse_rate(text: &str) -> Result<Rate, &'static str> {
    if text == "off" {
        return Ok(Rate::Off);
    }
    let rate = text.parse().map(Rate::PerSecond);
    rate.map_err(|_| "expected at least 1 request per second, or \"off\" to lift the rule")
}

impl ThrottleArgs {
    fn to_command(&self) -> Result<Command, String> {
        // An error from clap would repeat the target, which may contain a password.
        let scope = self.target.parse::<RateScope>();
        let scope = scope.map_err(|error| format!("invalid TARGET: {error}"))?;
        let limit = match (self.rate, self.duration) {
            (Rate::Off, None) => None,
            (Rate::Off, Some(_)) => return Err("--for cannot be used with \"off\"".to_owned()),
            (Rate::PerSecond(per_second), Some(duration)) => Some(TemporaryLimit {
                per_second,
                duration_ms: u64::try_from(duration.as_millis()).unwrap_or(u64::MAX),
            }),
            (Rate::PerSecond(_), None) => {
                return Err("--for must give a duration, such as 30m".to_owned());
            }
        };
        let target = scope.to_string();
        Ok(Command::Throttle { target, limit })
    }
}

pub(super) async fn run(arguments: &ThrottleArgs, member: &Target) -> Result<Outcome, String> {
    let applied: AppliedRule = member.execute(&arguments.to_command()?).await?;
    let not_applied = applied.missing.iter();
    Ok(Outcome {
        text: describe(&applied),
        json: format_json(&applied),
        warnings: Vec::from_iter(not_applied.map(|reason| format!("not applied: {reason}"))),
        code: if applied.missing.is_empty() {
            0
        } else {
            EXIT_DEGRADED
        },
    })
}

fn describe(applied: &AppliedRule) -> String {
    let target = escape_message(&applied.target);
    let ids = Vec::from_iter(applied.members.iter().flatten().map(i64::to_string));
    let place = match (&applied.members[..], &ids[..]) {
        ([], _) => return "No member has applied the change.\n".to_owned(),
        (_, []) => "the server".to_owned(),
        (_, [id]) => format!("member {id}"),
        _ => format!("each of members {}", ids.join(", ")),
    };
    match applied.limit {
        Some(limit) => format!(
            "Limited {target} to {} requests per second on {place}, for {}.\n",
            limit.per_second,
            format_duration(i64::try_from(limit.duration_ms).unwrap_or(i64::MAX))
        ),
        None if applied.replaced => format!("Lifted the rule for {target} on {place}.\n"),
        None => format!(
            "There is no temporary rule for {target}. To lift a rule in zoo.cfg, delete it and \
             reload.\n"
        ),
    }
}

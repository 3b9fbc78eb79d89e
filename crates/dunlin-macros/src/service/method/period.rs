//! Periods in attributes such as `#[every("50ms")]`.

use std::time::Duration;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Error, LitStr, Result};

/// Units in milliseconds. `ms` comes before `s`, which is its suffix.
const UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)];
/// Minimum period: the timer resolution.
const PERIOD_MIN: Duration = Duration::from_millis(1);
/// Maximum period: a day.
const PERIOD_MAX: Duration = Duration::from_secs(86_400);

/// Parses a period of whole milliseconds.
pub(in crate::service) fn parse(period: &LitStr) -> Result<Duration> {
    let forms = "a period must be a whole number with a unit: \"50ms\", \"2s\", \"5m\" or \"1h\"";
    checked(period, milliseconds(&period.value()).map(Duration::from_millis), forms)
}

/// Parses a tick or sync period, which may also be fractional or a frequency.
pub(in crate::service) fn parse_rate(period: &LitStr) -> Result<Duration> {
    let forms = r#"a period must be a number with a unit: "50ms", "16.67ms", "60Hz", "2s", "5m" or "1h""#;
    let text = period.value();
    checked(period, milliseconds(&text).map(Duration::from_millis).or_else(|| fractional(&text)), forms)
}

/// Generates the expression for a period.
pub(in crate::service) fn expression(period: Duration) -> TokenStream {
    let seconds = period.as_secs();
    let nanos = period.subsec_nanos();
    quote!(::core::time::Duration::new(#seconds, #nanos))
}

fn checked(literal: &LitStr, period: Option<Duration>, forms: &str) -> Result<Duration> {
    match period {
        Some(period) if (PERIOD_MIN..=PERIOD_MAX).contains(&period) => Ok(period),
        Some(_) => Err(Error::new(literal.span(), "a period must be between 1 ms and 24 h")),
        None => Err(Error::new(literal.span(), forms)),
    }
}

/// Rounds to nanoseconds, so a 60 Hz tick drifts by less than 2 ms per day.
fn fractional(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let number: f64 = number.trim().parse().ok()?;
    let seconds = match unit {
        "Hz" => number.recip(),
        _ => number * Duration::from_millis(milliseconds(&format!("1{unit}"))?).as_secs_f64(),
    };
    Duration::try_from_secs_f64(seconds).ok()
}

fn milliseconds(text: &str) -> Option<u64> {
    let (number, unit) =
        UNITS.iter().find_map(|(letters, unit)| Some((text.strip_suffix(letters)?, unit)))?;
    number.trim().parse::<u64>().ok()?.checked_mul(*unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_are_told_apart() {
        assert_eq!(milliseconds("50ms"), Some(50));
        assert_eq!(milliseconds("2s"), Some(2_000));
        assert_eq!(milliseconds("5m"), Some(300_000));
        assert_eq!(milliseconds("1 h"), Some(3_600_000));
    }

    #[test]
    fn a_rate_may_be_a_frequency_or_a_fraction() {
        let rate = |text| parse_rate(&LitStr::new(text, proc_macro2::Span::call_site())).ok();
        for (text, nanos) in [
            ("60Hz", 16_666_667),
            ("20 Hz", 50_000_000),
            ("0.5Hz", 2_000_000_000),
            ("1000Hz", 1_000_000),
            ("16.67ms", 16_670_000),
            ("1.5s", 1_500_000_000),
            ("50ms", 50_000_000),
        ] {
            assert_eq!(rate(text), Some(Duration::from_nanos(nanos)), "{text}");
        }
        for text in ["", "60", "Hz", "0Hz", "-60Hz", "1001Hz", "60hz", "0.5ms", "24.5h", "1e2ms", "NaNs"] {
            assert_eq!(rate(text), None, "{text}");
        }
    }

    #[test]
    fn invalid_periods_are_rejected() {
        for text in ["", "50", "ms", "1.5s", "-1s", "99999999999999999999s", "18446744073709551615h"] {
            assert_eq!(milliseconds(text), None, "{text}");
        }
    }
}

//! Classifies rejections as temporary or permanent, and reads their retry delay. dunlin.js uses the same
//! table, which is in the services guide ("Letting clients in").

use std::time::Duration;

use dunlin_wire::HandshakeResponse;
use dunlin_wire::login::STALE_TOKEN;
use serde_json::Value;

use crate::limits::RETRY_AFTER_MAX;

/// The retry delay that a rejected login specifies, or zero.
pub(crate) fn retry_after(rejection: &HandshakeResponse) -> Duration {
    let seconds = rejection.user.as_ref().and_then(|user| user.get("retry_after_s")?.as_f64()).unwrap_or(0.0);
    Duration::try_from_secs_f64(seconds.min(RETRY_AFTER_MAX.as_secs_f64())).unwrap_or_default()
}

/// Whether a rejection's details say that the token is older than a recheck, so that a new one may pass.
pub(crate) fn is_stale_token(details: Option<&Value>) -> bool {
    details.and_then(|details| details.get("reason")?.as_str()) == Some(STALE_TOKEN)
}

/// Whether a handshake or WebSocket upgrade rejected with this code may succeed later.
pub(crate) const fn is_temporary(code: u16) -> bool {
    // 501 is pomelo's code for an outdated client.
    matches!(code, 408 | 429 | 500 | 502..=599)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn codes_are_temporary_or_final_as_the_guide_says() {
        let guide = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/users.md");
        let guide = std::fs::read_to_string(guide).unwrap();
        let mut table = HashMap::new();
        for line in guide.lines() {
            let cells: Vec<_> = line.split('|').map(str::trim).collect();
            if let ["", code, _, outcome @ ("tries again" | "closes"), ""] = cells[..] {
                table.insert(code.to_owned(), outcome == "tries again");
            }
        }
        assert_eq!(table.len(), 6, "{table:?}");
        for code in 0..1200_u16 {
            let others = if code / 100 == 5 { "other 5xx" } else { "all others" };
            let expected = table.get(&code.to_string()).unwrap_or(&table[others]);
            assert_eq!(is_temporary(code), *expected, "code {code}");
        }
    }
}

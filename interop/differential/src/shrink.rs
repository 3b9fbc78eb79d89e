//! Makes a schedule shorter for as long as it still shows a difference.

use anyhow::Result;

use crate::schedule::Schedule;

/// Removes steps and settings and lowers numbers while the schedule stays `interesting`.
///
/// # Errors
///
/// Errors of `interesting`.
pub(crate) fn shrink(
    schedule: Schedule,
    interesting: &mut impl FnMut(&Schedule) -> Result<bool>,
) -> Result<Schedule> {
    let mut least = schedule;
    loop {
        let before = least.clone();
        least = with_fewer_steps(least, interesting)?;
        least = with_fewer_settings(least, interesting)?;
        least = with_lower_numbers(least, interesting)?;
        if least == before {
            return Ok(least);
        }
    }
}

/// Removes runs of steps, long ones first.
fn with_fewer_steps(
    mut least: Schedule,
    interesting: &mut impl FnMut(&Schedule) -> Result<bool>,
) -> Result<Schedule> {
    let mut len = least.steps.len() / 2;
    while len > 0 {
        // From the end: what follows the difference goes first.
        let mut end = least.steps.len();
        while end > 0 {
            let begin = end.saturating_sub(len);
            let mut shorter = least.clone();
            shorter.steps.drain(begin..end);
            if interesting(&shorter)? {
                least = shorter;
            }
            end = begin;
        }
        len /= 2;
    }
    Ok(least)
}

/// Leaves settings at their defaults.
fn with_fewer_settings(
    mut least: Schedule,
    interesting: &mut impl FnMut(&Schedule) -> Result<bool>,
) -> Result<Schedule> {
    for place in (0..least.settings.len()).rev() {
        let mut shorter = least.clone();
        shorter.settings.remove(place);
        if interesting(&shorter)? {
            least = shorter;
        }
    }
    Ok(least)
}

/// Replaces the numbers of steps by lower ones.
fn with_lower_numbers(
    mut least: Schedule,
    interesting: &mut impl FnMut(&Schedule) -> Result<bool>,
) -> Result<Schedule> {
    let places: Vec<(usize, usize)> = least
        .steps
        .iter()
        .enumerate()
        .flat_map(|(at, step)| (0..step.args.len()).map(move |arg| (at, arg)))
        .collect();

    for (at, arg) in places {
        let number = least.steps.get(at).map_or(0, |step| step.arg(arg));
        for lower in [0, 1, number / 2, number.saturating_sub(1)] {
            let mut lowered = least.clone();
            if let Some(changed) = lowered.steps.get_mut(at).and_then(|step| step.args.get_mut(arg)) {
                *changed = lower;
            }
            if lower < number && interesting(&lowered)? {
                least = lowered;
                break;
            }
        }
    }

    Ok(least)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_difference_needs_remains() {
        let long = crate::generate::generate(3).to_string() + "read 2\nrestart 5\nread 9\nrun 3\n";
        let is_there = |schedule: &Schedule| {
            let mut verbs = schedule.steps.iter().skip_while(|step| step.verb != "restart");
            Ok(verbs.any(|step| step.verb == "read" && step.arg(0) > 3))
        };
        let least = shrink(long.parse().unwrap(), &mut { is_there }).unwrap();
        assert_eq!(least.to_string(), "restart 0\nread 4\n");
    }
}

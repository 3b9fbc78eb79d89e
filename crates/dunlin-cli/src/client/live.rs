//! `dunlin client URL sync …`: shows a room's synchronized state. Redraws it in place on a terminal, and
//! otherwise prints one line per change.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use dunlin_client::{Client, StayEnd, SyncError, Synced};
use dunlin_node::cli::OutputClosed;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::body::printable;
use super::failure::Failure;
use super::outline::{Size, outline};
use crate::target::TIMEOUT_DEFAULT;

/// How often the status line is refreshed while the value is unchanged.
const REFRESH: Duration = Duration::from_millis(250);

/// Limits that stop the command before the room or the connection ends.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Number of values.
    pub(super) count: Option<u64>,
    pub(super) time: Option<Duration>,
}

/// The output of the command.
pub(super) struct View<'a, Out> {
    out: &'a mut Out,
    /// Returns the terminal size; `None` when printing JSON lines.
    size: Option<fn() -> Size>,
    /// The lines on the terminal.
    shown: Vec<String>,
}

impl<'a, Out: Write> View<'a, Out> {
    pub(super) const fn new(out: &'a mut Out, size: Option<fn() -> Size>) -> Self {
        Self { out, size, shown: Vec::new() }
    }

    /// Shows the values of `room` until a limit is reached or the synchronization ends.
    pub(super) async fn run(
        mut self,
        client: &Client,
        mut room: Synced<Value>,
        limits: Limits,
    ) -> Result<Result<(), Failure>> {
        let began = Instant::now();
        let mut value = Value::Null;
        let mut count = 0;
        let is_enough = |count| limits.count.is_none_or(|wanted| count >= wanted);

        while limits.count.is_none_or(|wanted| count < wanted) {
            let time_max = if count == 0 { limits.time.or(Some(TIMEOUT_DEFAULT)) } else { limits.time };
            let left = time_max.map_or(Duration::MAX, |time| time.saturating_sub(began.elapsed()));
            match (left.is_zero(), count) {
                (true, 0) => return Ok(Err(Failure::no_state(&room))),
                (true, _) if is_enough(count) => break,
                (true, _) => return Ok(Err(Failure::too_few(count, limits.count.unwrap_or(0), "values"))),
                (false, _) => {}
            }

            tokio::select! {
                changed = room.changed() => match changed {
                    Ok(changed) => {
                        value = changed;
                        count += 1;
                        self.print(&value)?;
                    }
                    Err(error) => {
                        self.draw(&room, &value)?;
                        let is_complete = matches!(error, SyncError::Ended(StayEnd::Closed)) && is_enough(count);
                        if is_complete && count > 0 && room.get().is_err() {
                            return Ok(Err(Failure::no_final_state()));
                        }
                        return Ok(if is_complete { Ok(()) } else { Err(Failure::sync(&error, client)) });
                    }
                },
                () = sleep(left.min(REFRESH)) => {}
            }
            self.draw(&room, &value)?;
        }
        Ok(Ok(()))
    }

    fn print(&mut self, value: &Value) -> Result<()> {
        if self.size.is_some() {
            return Ok(());
        }
        self.write(&format!("{}\n", printable(&value.to_string())))
    }

    /// Replaces the lines on the terminal.
    fn draw(&mut self, room: &Synced<Value>, value: &Value) -> Result<()> {
        let Some((size, time)) = self.size.zip(room.time()) else { return Ok(()) };

        let status = match room.end() {
            Some(end) => format!("ended: {end}"),
            None if room.is_live() => format!("live, room time {:.1} s; Ctrl-C quits", time.as_secs_f64()),
            None => "not live, waiting for the room; Ctrl-C quits".to_owned(),
        };

        // Reserve one row each for the status and the cursor.
        let Size { columns, rows } = size();
        let mut lines = outline(value, Size { columns, rows: rows.saturating_sub(2) });
        lines.push(format!("\x1b[2m{status}\x1b[0m"));
        if lines == self.shown {
            return Ok(());
        }

        let up = if self.shown.is_empty() { String::new() } else { format!("\x1b[{}F", self.shown.len()) };
        // Disable wrapping while drawing, so that even a line with wide characters takes one row.
        self.write(&format!("{up}\x1b[?7l\x1b[K{}\n\x1b[J\x1b[?7h", lines.join("\n\x1b[K")))?;
        self.shown = lines;
        Ok(())
    }

    fn write(&mut self, text: &str) -> Result<()> {
        self.out.write_all(text.as_bytes()).and_then(|()| self.out.flush()).context(OutputClosed)
    }
}

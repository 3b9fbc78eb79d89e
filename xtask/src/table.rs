//! The result of a run as a text table: a row for each pair of programs, a column for each claim.

use anyhow::{Result, bail};

/// Result of a claim.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Shown as `ok`.
    Passed,
    /// Shown as a count or a time.
    Measured(Evidence),
    /// Shown as `FAIL`, with the reason below the table.
    Failed(String),
}

/// What was measured while a claim held.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// Text of the cell.
    pub(crate) count: String,
    /// Text below the table, unless it is empty.
    pub(crate) detail: String,
}

/// A claim with its result.
#[derive(Debug)]
pub(crate) struct Cell {
    claim: String,
    outcome: Outcome,
}

#[derive(Debug)]
pub(crate) struct Row {
    /// Texts of the first two columns.
    labels: [String; 2],
    cells: Vec<Cell>,
    /// Why nothing was run.
    missing: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Table {
    /// Heads of the first two columns.
    pub(crate) heads: [&'static str; 2],
    pub(crate) rows: Vec<Row>,
}

impl Evidence {
    pub(crate) fn new(count: impl Into<String>, detail: String) -> Self {
        Self { count: count.into(), detail }
    }

    /// A count that needs no explanation.
    pub(crate) fn count(count: impl Into<String>) -> Self {
        Self::new(count, String::new())
    }
}

impl From<Result<Evidence>> for Outcome {
    fn from(result: Result<Evidence>) -> Self {
        match result {
            Ok(evidence) => Self::Measured(evidence),
            Err(error) => Self::Failed(format!("{error:#}")),
        }
    }
}

impl From<Evidence> for Outcome {
    fn from(evidence: Evidence) -> Self {
        Self::Measured(evidence)
    }
}

impl Cell {
    pub(crate) fn new(claim: &str, outcome: impl Into<Outcome>) -> Self {
        Self { claim: claim.to_owned(), outcome: outcome.into() }
    }
}

impl Row {
    pub(crate) fn new(first: &str, second: &str, cells: Vec<Cell>) -> Self {
        Self { labels: [first.to_owned(), second.to_owned()], cells, missing: None }
    }

    /// A row that was not run.
    pub(crate) fn missing(first: &str, second: &str, reason: &str) -> Self {
        Self { missing: Some(reason.to_owned()), ..Self::new(first, second, Vec::new()) }
    }

    fn text(&self, claim: &str) -> &str {
        match self.cells.iter().find(|cell| cell.claim == claim).map(|cell| &cell.outcome) {
            Some(Outcome::Passed) => "ok",
            Some(Outcome::Measured(evidence)) => &evidence.count,
            Some(Outcome::Failed(_)) => "FAIL",
            None => "-",
        }
    }
}

impl Table {
    /// The claims of all rows, in the order of their first appearance.
    fn claims(&self) -> Vec<&str> {
        let mut claims = Vec::new();
        for cell in self.rows.iter().flat_map(|row| &row.cells) {
            if !claims.contains(&cell.claim.as_str()) {
                claims.push(cell.claim.as_str());
            }
        }
        claims
    }

    /// The table, then a line for each measurement with a detail, each failure, and each row that was not run.
    pub(crate) fn render(&self) -> String {
        let claims = self.claims();
        let mut lines =
            vec![self.heads.iter().chain(&claims).map(|head| (*head).to_owned()).collect::<Vec<_>>()];
        for row in &self.rows {
            let mut line = row.labels.to_vec();
            match row.missing {
                Some(_) => line.push("NOT RUN".to_owned()),
                None => line.extend(claims.iter().map(|claim| row.text(claim).to_owned())),
            }
            lines.push(line);
        }

        // "NOT RUN" may be longer than the first claim; it does not widen the column.
        let is_cell =
            |row: usize, column: usize| row == 0 || column < 2 || self.rows[row - 1].missing.is_none();
        let width = |column: usize| {
            let cells = lines.iter().enumerate().filter(|(row, _)| is_cell(*row, column));
            cells.filter_map(|(_, line)| line.get(column)).map(String::len).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..2 + claims.len()).map(width).collect();

        let mut text = String::new();
        for line in &lines {
            let cells = line.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
            text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
            text.push('\n');
        }

        for row in &self.rows {
            let [first, second] = &row.labels;
            if let Some(reason) = &row.missing {
                text.push_str(&format!("\nNOT RUN: {first}, {second}: {reason}"));
            }

            for Cell { claim, outcome } in &row.cells {
                let (kind, detail) = match outcome {
                    Outcome::Measured(Evidence { count, detail }) if !detail.is_empty() => {
                        (count.as_str(), detail)
                    }
                    Outcome::Failed(reason) => ("FAIL", reason),
                    _ => continue,
                };
                text.push_str(&format!("\n{kind}: {first}, {second}, {claim}: {detail}"));
            }
        }
        text
    }

    /// Checks that every claim held, and that every row was run unless missing programs are allowed.
    ///
    /// # Errors
    ///
    /// With the number of failures.
    pub(crate) fn check(&self, allows_missing: bool) -> Result<()> {
        let cells = self.rows.iter().flat_map(|row| &row.cells);
        let failed = cells.filter(|cell| matches!(cell.outcome, Outcome::Failed(_))).count();
        let missing = self.rows.iter().filter(|row| row.missing.is_some()).count();
        if failed > 0 {
            bail!("{failed} claims failed");
        }
        if !allows_missing && (missing > 0 || self.rows.is_empty()) {
            bail!("{missing} of {} rows were not run; --allow-missing accepts that", self.rows.len());
        }
        Ok(())
    }

    /// Prints the table.
    #[expect(clippy::print_stdout, reason = "the table is the result of the command")]
    pub(crate) fn print(&self) {
        println!("{}", self.render());
    }
}

#[cfg(test)]
mod tests {
    use super::{Cell, Evidence, Outcome, Row, Table};

    #[test]
    fn a_table_has_every_claim_and_the_reasons_below_it() {
        let table = Table {
            heads: ["client", "server"],
            rows: vec![
                Row::new(
                    "a",
                    "plain",
                    vec![
                        Cell::new("handshake", Outcome::Passed),
                        Cell::new("kick", Outcome::Failed("no reason".into())),
                    ],
                ),
                Row::new(
                    "longer",
                    "dict",
                    vec![
                        Cell::new("push", Evidence::new("20/20", "in order".into())),
                        Cell::new("reads", Evidence::count("7")),
                    ],
                ),
                Row::missing("c", "dict", "no Go here"),
            ],
        };
        let expected = "\
client  server  handshake  kick  push   reads
a       plain   ok         FAIL  -      -
longer  dict    -          -     20/20  7
c       dict    NOT RUN

FAIL: a, plain, kick: no reason
20/20: longer, dict, push: in order
NOT RUN: c, dict: no Go here";
        assert_eq!(table.render(), expected);
        assert!(table.check(true).is_err(), "a claim failed");
    }

    #[test]
    fn a_row_that_was_not_run_fails_unless_that_is_allowed() {
        let table = Table { heads: ["a", "b"], rows: vec![Row::missing("c", "d", "no Go here")] };
        assert!(table.check(false).is_err());
        assert!(table.check(true).is_ok());
    }
}

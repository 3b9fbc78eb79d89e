//! Reads input lines: from a prompt with editing, history and completion on a terminal, or from standard
//! input.
//!
//! Both block, so they run on their own thread. The next line is read once the previous command completes.

use std::borrow::Cow;
use std::io::{self, BufRead, IsTerminal, Read, Write, stdin, stdout};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::FileHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Editor, ExternalPrinter};
use tokio::sync::{mpsc, oneshot};

use super::outline::Size;
use super::routes::Routes;
use super::session::InputLine;

const PROMPT: &str = "> ";

/// Maximum line length on standard input, sized for the largest body.
const LINE_LEN_MAX: u64 = 1 << 24;

/// Whether input and output are a terminal.
pub(super) fn is_prompting() -> bool {
    stdin().is_terminal() && stdout().is_terminal()
}

/// Returns the size of the terminal on standard output, or 80 by 24 if it reports none.
pub(super) fn size() -> Size {
    let (columns, rows) = match tcgetwinsize(stdout()) {
        Ok(size) if size.ws_col > 0 && size.ws_row > 0 => (size.ws_col, size.ws_row),
        _ => (80, 24),
    };
    Size { columns: columns.into(), rows: rows.into() }
}

/// Starts reading standard input line by line.
pub(super) fn read_lines() -> Result<mpsc::Receiver<InputLine>> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::Builder::new()
        .name("lines".to_owned())
        .spawn(move || send_lines(stdin().lock(), &sender))
        .context("cannot start a thread")?;
    Ok(lines)
}

fn send_lines(mut input: impl BufRead, sender: &mpsc::Sender<InputLine>) {
    let mut text = String::new();
    loop {
        text.clear();
        match input.by_ref().take(LINE_LEN_MAX).read_line(&mut text) {
            Ok(len) if len > 0 && send(sender, std::mem::take(&mut text)) => {}
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(%error, "cannot read standard input");
                return;
            }
        }
    }
}

/// Sends a line and waits until its command is done. Returns whether the session continues.
fn send(sender: &mpsc::Sender<InputLine>, text: String) -> bool {
    let (done, finished) = oneshot::channel();
    sender.blocking_send(InputLine { text, done }).is_ok() && finished.blocking_recv().is_ok()
}

/// A terminal with a prompt.
pub(super) struct Prompt {
    pub(super) lines: mpsc::Receiver<InputLine>,
    pub(super) screen: Screen,
    /// The original terminal settings, for [`restore`]. The thread may still be reading a line when the
    /// program exits.
    pub(super) before: Option<Termios>,
}

impl Prompt {
    /// Starts the prompt.
    pub(super) fn start(routes: Arc<Mutex<Routes>>, history: Option<PathBuf>) -> Result<Self> {
        let before = tcgetattr(stdin()).ok();
        let config = Config::builder().auto_add_history(true).completion_type(CompletionType::List).build();
        let mut editor: Editor<Completion, FileHistory> =
            Editor::with_config(config).context("cannot open a prompt on the terminal")?;
        editor.set_helper(Some(Completion { routes }));
        if let Some(path) = history.as_deref()
            && path.exists()
        {
            editor.load_history(path).with_context(|| format!("cannot read {}", path.display()))?;
        }

        let printer = editor.create_external_printer().context("cannot open a prompt on the terminal")?;
        let screen = Screen { printer: Arc::new(Mutex::new(Box::new(printer))), line: Vec::new() };
        let (sender, lines) = mpsc::channel(1);
        std::thread::Builder::new()
            .name("prompt".to_owned())
            .spawn(move || prompt(&mut editor, &sender, history.as_deref()))
            .context("cannot start a thread")?;
        Ok(Self { lines, screen, before })
    }
}

/// Restores the terminal settings.
pub(super) fn restore(before: Option<Termios>) {
    if let Some(before) = before {
        // An error means that the terminal is closed.
        tcsetattr(stdin(), OptionalActions::Now, &before).ok();
    }
}

fn prompt(
    editor: &mut Editor<Completion, FileHistory>,
    sender: &mpsc::Sender<InputLine>,
    history: Option<&Path>,
) {
    loop {
        let is_on = match editor.readline(PROMPT) {
            Ok(text) => send(sender, text),
            Err(ReadlineError::Interrupted | ReadlineError::Eof) => false,
            Err(error) => {
                tracing::warn!(%error, "cannot read the terminal");
                false
            }
        };

        if let Some(path) = history
            && let Err(error) = editor.save_history(path)
        {
            tracing::warn!(%error, path = %path.display(), "cannot save the history");
        }
        if !is_on {
            return;
        }
    }
}

/// Prints lines above the prompt.
#[derive(Clone)]
pub(super) struct Screen {
    printer: Arc<Mutex<Box<dyn ExternalPrinter + Send>>>,
    line: Vec<u8>,
}

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.line.extend_from_slice(bytes);
        if self.line.ends_with(b"\n") {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.line.is_empty() {
            return Ok(());
        }
        let line = String::from_utf8_lossy(&self.line).into_owned();
        self.line.clear();
        let mut printer = self.printer.lock();
        // After Ctrl-D nothing can be printed above the prompt any more.
        printer.print(line.clone()).or_else(|_| stdout().write_all(line.as_bytes()))
    }
}

/// Completes commands and routes.
struct Completion {
    routes: Arc<Mutex<Routes>>,
}

impl Completer for Completion {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _context: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.routes.lock().complete(line, cursor))
    }
}

impl Hinter for Completion {
    type Hint = String;
}

impl Highlighter for Completion {
    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        Cow::Borrowed(hint)
    }
}

impl Validator for Completion {}

impl rustyline::Helper for Completion {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_line_is_read_when_the_previous_one_is_done() {
        let (sender, mut lines) = mpsc::channel(1);
        let reader = std::thread::spawn(move || send_lines(&b"one\ntwo"[..], &sender));
        let first = lines.blocking_recv().unwrap();
        assert_eq!(first.text, "one\n");
        assert!(lines.try_recv().is_err());
        first.done.send(()).unwrap();
        let second = lines.blocking_recv().unwrap();
        assert_eq!(second.text, "two");
        // The session has ended.
        drop(second);
        reader.join().unwrap();
        assert!(lines.blocking_recv().is_none());
    }
}

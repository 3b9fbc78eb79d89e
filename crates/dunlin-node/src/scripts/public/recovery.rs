//! Adds `recover.js` to the pages that the playground's nodes serve.

use super::types::JAVASCRIPT;
use super::{Public, VERSION, forget_compressed};

const SCRIPT_URL: &str = "/dunlin-dev/recover.js";

impl Public {
    /// Lets a page whose script has failed reload after the next edit.
    pub(super) fn add_recovery(&mut self) {
        for (url, (content_type, body)) in &mut self.files {
            if content_type.starts_with("text/html")
                && let Some(html) = with_script(body)
            {
                *body = html.into();
                forget_compressed(&mut self.compressed, url);
            }
        }

        let script = include_str!("recover.js").replace(VERSION, &self.version);
        self.files.insert(SCRIPT_URL.to_owned(), (JAVASCRIPT.to_owned(), script.into()));
    }
}

/// Inserts the script before the page's first one, and keeps the line numbers. Returns `None` for a page
/// without scripts.
fn with_script(html: &[u8]) -> Option<String> {
    let html = str::from_utf8(html).ok()?;
    let (before, after) = html.split_at(html.to_ascii_lowercase().find("<script")?);
    Some(format!("{before}<script src=\"{SCRIPT_URL}\"></script>{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_script_runs_before_those_of_the_page() {
        let html = with_script("<title>é</title>\n<SCRIPT src=a.js></SCRIPT>".as_bytes()).unwrap();
        let own = format!("<script src=\"{SCRIPT_URL}\"></script>");
        assert_eq!(html, format!("<title>é</title>\n{own}<SCRIPT src=a.js></SCRIPT>"));
        assert_eq!(with_script(b"<p>text</p>"), None);
    }
}

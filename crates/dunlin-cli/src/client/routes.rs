//! Routes for tab completion, collected from the server's dictionary, a file, and previous commands.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use dunlin_client::Client;
use dunlin_files::read_text;

use super::body::printable;
use super::line::COMMANDS;

/// Maximum number of routes, equal to the number of dictionary codes.
const ROUTES_MAX: usize = 1 << 16;

/// Maximum length of a route in a message, in bytes.
const ROUTE_LEN_MAX: usize = 255;

/// A sorted set of routes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Routes {
    names: BTreeSet<String>,
}

impl Routes {
    /// Reads a file with one route per line, and comments after `#`.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let text = read_text(path)?;
        let mut routes = Self::default();
        routes.add(text.lines().map(|line| line.split('#').next().unwrap_or_default()));
        Ok(routes)
    }

    /// Adds the dictionary from the server's handshake.
    pub(super) fn add_of_server(&mut self, client: &Client) {
        let handshake = client.handshake();
        let Some(sys) = &handshake.sys else { return };
        let by_route = [&sys.dict, &sys.route_to_code].into_iter().flatten();
        self.add(by_route.flat_map(|routes| routes.keys()).map(String::as_str));
        let by_code = sys.code_to_route.iter().flat_map(|routes| routes.values());
        self.add(by_code.map(String::as_str));
    }

    /// Adds routes. Those that are not a single word, and those over the limit, are ignored.
    pub(super) fn add<'a>(&mut self, names: impl IntoIterator<Item = &'a str>) {
        for name in names {
            let name = name.trim();
            let is_word = !name.is_empty() && !name.contains(char::is_whitespace) && printable(name) == name;
            if is_word && name.len() <= ROUTE_LEN_MAX && self.names.len() < ROUTES_MAX {
                self.names.insert(name.to_owned());
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.names.iter().map(String::as_str)
    }

    /// Completes the word at the cursor. Returns the position of that word, and the candidates.
    pub(super) fn complete(&self, line: &str, cursor: usize) -> (usize, Vec<String>) {
        let before = line.get(..cursor).unwrap_or(line);
        let start = before.rfind(char::is_whitespace).map_or(0, |at| at + 1);
        let (head, begun) = before.split_at(start);
        let mut words = head.split_whitespace();
        let found = match (words.next(), words.next()) {
            (None, _) => {
                let words = COMMANDS.iter().map(|(word, ..)| *word).filter(|word| word.starts_with(begun));
                words.map(|word| format!("{word} ")).collect()
            }
            (Some("request" | "notify" | "watch" | "sync"), None) => {
                let names = self.names.range(begun.to_owned()..).take_while(|name| name.starts_with(begun));
                names.map(|name| format!("{name} ")).collect()
            }
            _ => Vec::new(),
        };
        (start, found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes() -> Routes {
        let mut routes = Routes::default();
        routes.add(["Chat.say", "Chat.join", "Room.enter"]);
        routes
    }

    fn complete(line: &str) -> (usize, Vec<String>) {
        routes().complete(line, line.len())
    }

    #[test]
    fn the_first_word_is_completed_as_a_command_and_the_second_as_a_route() {
        assert_eq!(complete("re"), (0, vec!["request ".to_owned()]));
        assert_eq!(complete("request Chat."), (8, vec!["Chat.join ".to_owned(), "Chat.say ".to_owned()]));
        assert_eq!(complete("notify R"), (7, vec!["Room.enter ".to_owned()]));
        assert_eq!(complete("watch ").1.len(), 3);
    }

    #[test]
    fn bodies_and_commands_without_routes_are_not_completed() {
        assert_eq!(complete("request Chat.join Ch").1, Vec::<String>::new());
        assert_eq!(complete("quit Ch").1, Vec::<String>::new());
    }

    #[test]
    fn the_word_at_the_cursor_is_completed() {
        assert_eq!(routes().complete("no Chat.say {}", 2), (0, vec!["notify ".to_owned()]));
    }

    #[test]
    fn a_file_has_a_route_per_line_and_comments() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("routes.txt");
        std::fs::write(&path, "\u{feff}Chat.join  # enters\r\n# the chat\n\nChat.say\nno route\n").unwrap();
        let routes = Routes::read(&path).unwrap();
        assert_eq!(routes.iter().collect::<Vec<_>>(), ["Chat.join", "Chat.say"]);
        let error = Routes::read(&dir.path().join("none.txt")).unwrap_err();
        assert!(format!("{error:#}").contains("cannot read "), "{error:#}");
    }
}

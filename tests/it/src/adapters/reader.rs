//! A Server-Sent Events reader that follows the HTML standard.

use dunlin::Node;

use crate::adapters::support::Wire;

/// What an `EventSource` has dispatched, and its last ID.
#[derive(Debug, Default, Clone)]
pub(crate) struct Source {
    pub(crate) events: Vec<(String, String)>,
    pub(crate) last_id: String,
    pub(crate) retry_ms: u64,
}

impl Source {
    /// Parses the complete events in a response, which may be truncated.
    pub(crate) fn take(&mut self, response: &str) {
        let body =
            response.split_once("\r\n\r\n").unwrap_or_default().1.replace("\r\n", "\n").replace('\r', "\n");
        let (mut event, mut data, mut id) = ("message", String::new(), self.last_id.clone());
        for line in body.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')) {
            let (field, value) = line.split_once(':').unwrap_or((line, ""));
            match (field, value.strip_prefix(' ').unwrap_or(value)) {
                ("event", name) => event = name,
                ("data", text) => data.extend([text, "\n"]),
                ("id", text) => text.clone_into(&mut id),
                ("retry", ms) => self.retry_ms = ms.parse().unwrap(),
                _ if line.is_empty() => {
                    self.last_id.clone_from(&id);
                    self.events.extend(data.pop().map(|_| (event.to_owned(), std::mem::take(&mut data))));
                    event = "message";
                }
                _ => {}
            }
        }
    }

    pub(crate) fn of(response: &str) -> Self {
        let mut source = Self::default();
        source.take(response);
        source
    }

    /// The events as `name=data`, without `$open`.
    pub(crate) fn shown(&self) -> Vec<String> {
        self.events
            .iter()
            .filter(|(name, _)| name != "$open")
            .map(|(name, data)| format!("{name}={data}"))
            .collect()
    }

    /// Opens the next connection.
    pub(crate) async fn connect(&self, node: &Node, query: &str) -> Option<Wire> {
        let id = if self.last_id.is_empty() {
            String::new()
        } else {
            format!("Last-Event-ID: {}\r\n", self.last_id)
        };
        let mut wire = Wire::open(node)?;
        wire.send(format!("GET /events?{query} HTTP/1.1\r\nHost: a.example\r\n{id}\r\n")).await;
        Some(wire)
    }
}

pub(crate) async fn get(node: &Node, query: &str) -> Wire {
    Source::default().connect(node, query).await.unwrap()
}

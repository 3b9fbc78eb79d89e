//! A connection to the server API of dunlin or Centrifugo, with one request at a time.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;

use super::NAMESPACE;
use crate::dialect::Transport;

/// Time limit of a response.
const PATIENCE: Duration = Duration::from_secs(30);

/// The server API.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct ApiPlan {
    /// Address of the server API.
    #[arg(long)]
    api: SocketAddr,
    /// Its key.
    #[arg(long)]
    key: String,
}

/// The answer to a publish, which clients can recover from.
#[derive(Debug, Deserialize)]
pub(super) enum Position {
    #[serde(rename = "position")]
    Dunlin(String),
    #[serde(rename = "result")]
    Centrifugo { offset: u64, epoch: String },
}

#[derive(Debug)]
pub(super) struct Api {
    stream: BufReader<TcpStream>,
    /// The head of a request, up to the value of its length.
    head: String,
    /// The fields of a publish between its channel and its body.
    fields: &'static str,
}

impl Api {
    /// Connects to the server whose clients have this transport.
    pub(super) fn open(plan: &ApiPlan, transport: Transport) -> Result<Self> {
        let ApiPlan { api, key } = plan;
        let stream = TcpStream::connect(api).context("cannot connect to the server API")?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        let (path, key_header, fields) = match transport {
            Transport::Centrifugo => ("/api/publish", "x-api-key:", r#""data":"#),
            Transport::Tcp | Transport::Ws => {
                ("/v1/publish", "authorization: Bearer", r#""event":"onLine","body":"#)
            }
        };
        let head = format!(
            "POST {path} HTTP/1.1\r\nhost: {api}\r\n{key_header} {key}\r\ncontent-type: application/json\r\ncontent-length: "
        );
        Ok(Self { stream: BufReader::new(stream), head, fields })
    }

    /// Publishes an item and waits for the answer.
    pub(super) fn publish(&mut self, channel: usize, body: &str) -> Result<Position> {
        let json = format!(r#"{{"channel":"{NAMESPACE}:{channel}",{}{body}}}"#, self.fields);
        self.stream.get_mut().write_all(format!("{}{}\r\n\r\n{json}", self.head, json.len()).as_bytes())?;
        let answer = self.read_response().context("no answer to a publish")?;
        serde_json::from_slice(&answer)
            .with_context(|| format!("a publish was answered with {}", String::from_utf8_lossy(&answer)))
    }

    /// The body of the next response.
    fn read_response(&mut self) -> Result<Vec<u8>> {
        let (mut line, mut len) = (String::new(), None);
        while line != "\r\n" {
            line.clear();
            ensure!(self.stream.read_line(&mut line)? > 0, "the server has closed the connection");
            if let Some((name, value)) = line.split_once(':')
                && name.eq_ignore_ascii_case("content-length")
            {
                len = Some(value.trim().parse::<u16>()?);
            }
        }
        let Some(len) = len else { bail!("the response has no length") };
        let mut body = vec![0; usize::from(len)];
        self.stream.read_exact(&mut body)?;
        Ok(body)
    }
}

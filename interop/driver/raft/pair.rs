//! Two new members for each claim, and streams between them that are known to work.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use serde_json::{Value, json};

use super::member::{CLUSTER, EVENT_TIME, Member, MemberConfig};
use super::messages::{Ends, as_delivered};
use crate::lab::{POLL_INTERVAL, wait_until};

/// Ids of the members; as in etcd they need all 64 bits.
const DUNLIN_ID: u64 = 0xd0_1100_0000_00ab;
const ETCD_ID: u64 = 0xe7cd_0000_0000_00ef;

/// Time after which a greeting is sent again.
const GREETING_TIME: Duration = Duration::from_secs(1);

/// Time in which the streams must be open again. dunlin waits five seconds at most between two attempts.
const OPEN_TIME: Duration = Duration::from_secs(20);

/// Bytes of a greeting on the msgapp stream at least. Heartbeats of the stream are shorter.
const GREETING_LEN_MIN: usize = 30;

/// Sender and receiver of the messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    ToEtcd,
    ToDunlin,
}

impl Direction {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::ToEtcd => "dunlin to etcd",
            Self::ToDunlin => "etcd to dunlin",
        }
    }
}

/// The programs and the directory for one claim.
#[derive(Debug)]
pub(crate) struct Setup {
    pub(crate) direction: Direction,
    pub(crate) dunlin: PathBuf,
    pub(crate) etcd: PathBuf,
    /// Version that etcd must report.
    pub(crate) etcd_version: String,
    pub(crate) dir: PathBuf,
}

/// The sender and the receiver.
#[derive(Debug)]
pub(crate) struct Pair {
    pub(crate) from: Member,
    pub(crate) to: Member,
    pub(crate) ends: Ends,
    greetings: u64,
    is_to_dunlin: bool,
}

impl Setup {
    /// Starts two members that are not peers yet.
    ///
    /// # Errors
    ///
    /// When one does not start.
    pub(crate) fn pair(&self) -> Result<Pair> {
        let pair = self.pair_with(|_| {})?;
        let etcd = if self.is_dunlin_sender() { &pair.to } else { &pair.from };
        let (reported, built) = (&etcd.version, &self.etcd_version);
        ensure!(reported == built, "etcd reports version {reported} and was built as {built}");
        Ok(pair)
    }

    /// Starts two members, the receiver with another configuration.
    ///
    /// # Errors
    ///
    /// When one does not start.
    pub(crate) fn pair_with(&self, change: impl FnOnce(&mut MemberConfig)) -> Result<Pair> {
        let dunlin = self.config("dunlin", DUNLIN_ID, &self.dunlin);
        let etcd = self.config("etcd", ETCD_ID, &self.etcd);
        let (from, mut to) = match self.direction {
            Direction::ToEtcd => (dunlin, etcd),
            Direction::ToDunlin => (etcd, dunlin),
        };
        change(&mut to);
        let ends = Ends { from: from.id, to: to.id };
        let (from, to) = (Member::start(from)?, Member::start(to)?);
        Ok(Pair { from, to, ends, greetings: 0, is_to_dunlin: !self.is_dunlin_sender() })
    }

    fn config(&self, name: &'static str, id: u64, program: &Path) -> MemberConfig {
        MemberConfig {
            name,
            id,
            cluster: CLUSTER,
            program: program.to_owned(),
            dir: self.dir.join(name),
            more: json!({}),
        }
    }

    /// Whether dunlin sends. In claims about rejections, the sender is the side that rejects.
    pub(crate) const fn is_dunlin_sender(&self) -> bool {
        matches!(self.direction, Direction::ToEtcd)
    }

    /// Writes a file of `len` bytes without a short pattern.
    ///
    /// # Errors
    ///
    /// When it cannot be written.
    pub(crate) fn database(&self, len: usize) -> Result<(PathBuf, Vec<u8>)> {
        let mut state = 0x2545_f491_4f6c_dd1d_u64;
        let bytes: Vec<u8> = std::iter::repeat_with(|| {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            state.to_le_bytes()[3]
        })
        .take(len)
        .collect();
        let path = self.dir.join("database");
        fs::write(&path, &bytes)?;
        Ok((path, bytes))
    }
}

impl Pair {
    /// Makes the members peers, and waits until the receiver reads both streams.
    ///
    /// # Errors
    ///
    /// When it does not within its time.
    pub(crate) fn open(&mut self) -> Result<()> {
        self.from.add_peer(&self.to)?;
        self.to.add_peer(&self.from)?;
        self.greet()
    }

    /// Waits until messages for both streams arrive by them, and not by single posts.
    ///
    /// # Errors
    ///
    /// When they do not within their time.
    pub(crate) fn greet(&mut self) -> Result<()> {
        let deadline = Instant::now() + OPEN_TIME;
        while Instant::now() < deadline {
            self.greetings += 1;
            let (posts, appended) = (self.posts(), self.appended_len());
            self.from.send(&self.ends.greetings(self.greetings))?;

            let number = self.greetings;
            let has_arrived = ["MsgApp", "MsgHeartbeat"].iter().try_fold(true, |all, msg_type| {
                let mut matches = |event: &Value| {
                    event["message"]["type"] == *msg_type && event["message"]["commit"] == number
                };
                let arrived = self.to.wait_within(GREETING_TIME, &mut matches)?;
                anyhow::Ok(all && arrived.is_some())
            })?;

            if has_arrived && self.posts() == posts && self.appended_len() >= appended + GREETING_LEN_MIN {
                return Ok(());
            }
            thread::sleep(POLL_INTERVAL);
        }

        bail!("{} does not read both streams of {}", self.to.config.name, self.from.config.name)
    }

    /// Number of messages that were posted to the receiver until now.
    pub(crate) fn posts(&self) -> usize {
        self.to.proxy.requests("POST /raft").len()
    }

    /// Bytes of the sender's msgapp streams until now.
    pub(crate) fn appended_len(&self) -> usize {
        self.from
            .proxy
            .requests("GET /raft/stream/msgapp/")
            .iter()
            .map(|exchange| exchange.response_len)
            .sum()
    }

    /// Sends messages one after another and compares each with what arrives. Returns their number.
    ///
    /// # Errors
    ///
    /// When one does not arrive, or differs.
    pub(crate) fn exchange(&mut self, messages: &[Value]) -> Result<usize> {
        for message in messages {
            let msg_type = &message["type"];
            self.from.send(std::slice::from_ref(message))?;
            let Some(received) = self.to.next_message(EVENT_TIME)? else {
                bail!("a {msg_type} did not arrive")
            };
            let expected = as_delivered(message, self.is_to_dunlin);
            ensure!(
                received == expected,
                "a {msg_type} arrived changed: {}",
                difference(&expected, &received)
            );
        }
        Ok(messages.len())
    }
}

/// The fields that differ.
fn difference(sent: &Value, received: &Value) -> String {
    let fields = sent.as_object().into_iter().flatten();
    let different = fields.filter(|(name, value)| received[name.as_str()] != **value);
    let shown = different.map(|(name, value)| {
        let (sent, received) = (value.to_string(), received[name.as_str()].to_string());
        format!("{name}: sent {sent:.200}, received {received:.200}")
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// Waits until `check` is true. `condition` completes the error "timed out waiting until …".
///
/// # Errors
///
/// When it is not within [`EVENT_TIME`].
pub(crate) fn until(condition: &str, mut check: impl FnMut() -> bool) -> Result<()> {
    wait_until(condition, EVENT_TIME, || check().then_some(()))
}

//! Converts login directory messages to and from frames.

use std::time::Duration;

use bytes::Bytes;
use dunlin_ids::SessionId;

use super::login::{Login, LoginId, LoginKey};
use super::message::{Check, LoginRequest, LoginResult, LoginStatus, Message, Report, ReportEntry};
use super::sums::Sum;
use crate::directory::Partition;
use crate::directory::token::LoginToken;
use crate::frame::{self, Frame, FrameMessage, PartitionSum, ms};

/// Encodes a token for a frame.
#[must_use]
pub fn token_bytes(token: LoginToken) -> Bytes {
    Bytes::copy_from_slice(&token.to_bytes())
}

/// Decodes a frame's token. Returns `None` if it is empty or malformed.
#[must_use]
pub fn token_of(bytes: &[u8]) -> Option<LoginToken> {
    bytes.try_into().ok().map(LoginToken::from_bytes)
}

fn login_frame(login: &Login, age: Duration, token: Option<LoginToken>) -> frame::Login {
    frame::Login {
        uid: login.key.uid.to_string(),
        class: login.key.class.to_string(),
        session: login.session.get(),
        client: login.client,
        connection: login.connection,
        age_ms: ms(age),
        token: token.map(token_bytes).unwrap_or_default(),
        ..frame::Login::default()
    }
}

fn entry_login(frame: &frame::Login) -> Login {
    let frame::Login { session, client, connection, .. } = *frame;
    let key = LoginKey::new(&*frame.uid, &*frame.class);
    Login { key, session: SessionId::of(session), client, connection }
}

impl From<Message> for Frame {
    fn from(message: Message) -> Self {
        match message {
            Message::Login(request) => frame::Login {
                id: request.id,
                view: request.view,
                delayed_ms: ms(request.delayed),
                is_hasty: !request.waits_for_displaced,
                ..login_frame(&request.login, request.age, None)
            }
            .into(),
            Message::LoginResult(result) => result_frame(result).into(),
            Message::Displace(LoginId { key, session }) => frame::Displace {
                uid: key.uid.to_string(),
                class: key.class.to_string(),
                session: session.get(),
            }
            .into(),
            Message::Displaced(LoginId { key, session }) => frame::Displaced {
                uid: key.uid.to_string(),
                class: key.class.to_string(),
                session: session.get(),
            }
            .into(),
            Message::Logout(LoginId { key, session }) => frame::Logout {
                uid: key.uid.to_string(),
                class: key.class.to_string(),
                session: session.get(),
            }
            .into(),
            Message::Report(Report { view, entries, partitions, is_last }) => {
                let entries =
                    entries.iter().map(|entry| login_frame(&entry.login, entry.age, entry.token)).collect();
                let partitions = partitions.into_iter().map(Partition::number).collect();
                frame::Report { view, entries, is_last, partitions }.into()
            }
            Message::Check(Check { view, sums }) => {
                let sum = |(partition, Sum { count, xor }): (Partition, Sum)| PartitionSum {
                    partition: partition.number(),
                    count,
                    xor,
                };
                frame::Check { view, sums: sums.into_iter().map(sum).collect() }.into()
            }
            Message::Differ { view, partitions } => {
                let sum = |partition: Partition| PartitionSum {
                    partition: partition.number(),
                    ..PartitionSum::default()
                };
                frame::Check { view, sums: partitions.into_iter().map(sum).collect() }.into()
            }
        }
    }
}

fn result_frame(LoginResult { id, view, status }: LoginResult) -> frame::LoginResult {
    let (status, token, delay) = match status {
        LoginStatus::Ok(token) => (frame::LoginStatus::Ok, Some(token), Duration::ZERO),
        LoginStatus::Replaced => (frame::LoginStatus::Replaced, None, Duration::ZERO),
        LoginStatus::NewerView => (frame::LoginStatus::NewerView, None, Duration::ZERO),
        LoginStatus::Unavailable => (frame::LoginStatus::Unavailable, None, Duration::ZERO),
        LoginStatus::Later(delay) => (frame::LoginStatus::Later, None, delay),
    };
    frame::LoginResult {
        id,
        status: status.into(),
        token: token.map(token_bytes).unwrap_or_default(),
        view,
        delay_ms: ms(delay),
    }
}

fn result_of(frame: &frame::LoginResult) -> LoginResult {
    let status = match (frame::LoginStatus::try_from(frame.status), token_of(&frame.token)) {
        (Ok(frame::LoginStatus::Ok), Some(token)) => LoginStatus::Ok(token),
        (Ok(frame::LoginStatus::Replaced), _) => LoginStatus::Replaced,
        (Ok(frame::LoginStatus::NewerView), _) => LoginStatus::NewerView,
        (Ok(frame::LoginStatus::Later), _) => {
            // Owners ask for a few seconds at most.
            LoginStatus::Later(Duration::from_millis(frame.delay_ms.min(60_000)))
        }
        _ => LoginStatus::Unavailable,
    };
    LoginResult { id: frame.id, view: frame.view, status }
}

impl Message {
    /// Decodes a login frame.
    ///
    /// # Errors
    ///
    /// Returns any other frame unchanged.
    #[expect(clippy::result_large_err, reason = "the frame is passed on, and not copied")]
    pub fn from_frame(message: FrameMessage) -> Result<Self, FrameMessage> {
        let id = |uid: String, class: String, session| LoginId {
            key: LoginKey::new(uid, class),
            session: SessionId::of(session),
        };

        Ok(match message {
            FrameMessage::Login(frame) => Self::Login(LoginRequest {
                id: frame.id,
                view: frame.view,
                login: entry_login(&frame),
                age: Duration::from_millis(frame.age_ms),
                delayed: Duration::from_millis(frame.delayed_ms),
                waits_for_displaced: !frame.is_hasty,
            }),
            FrameMessage::LoginResult(result) => Self::LoginResult(result_of(&result)),
            FrameMessage::Displace(frame::Displace { uid, class, session }) => {
                Self::Displace(id(uid, class, session))
            }
            FrameMessage::Displaced(frame::Displaced { uid, class, session }) => {
                Self::Displaced(id(uid, class, session))
            }
            FrameMessage::Logout(frame::Logout { uid, class, session }) => {
                Self::Logout(id(uid, class, session))
            }
            FrameMessage::Report(frame::Report { view, entries, is_last, partitions }) => {
                let entry = |frame: &frame::Login| ReportEntry {
                    login: entry_login(frame),
                    age: Duration::from_millis(frame.age_ms),
                    token: token_of(&frame.token),
                };
                let entries = entries.iter().map(entry).collect();
                let partitions = partitions.into_iter().filter_map(Partition::from_number).collect();
                Self::Report(Report { view, entries, partitions, is_last })
            }
            // A gate sends only partitions with sessions, and an owner returns partitions without their sums.
            FrameMessage::Check(frame::Check { view, sums })
                if sums.first().is_some_and(|sum| sum.count == 0) =>
            {
                let partitions =
                    sums.iter().filter_map(|sum| Partition::from_number(sum.partition)).collect();
                Self::Differ { view, partitions }
            }
            FrameMessage::Check(frame::Check { view, sums }) => {
                let sum = |PartitionSum { partition, count, xor }| {
                    Some((Partition::from_number(partition)?, Sum { count, xor }))
                };
                Self::Check(Check { view, sums: sums.into_iter().filter_map(sum).collect() })
            }
            message => return Err(message),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_message_arrives_as_it_was_sent() {
        let token = LoginToken::new(3, 4);
        let session = SessionId::of(5);
        let login = Login { key: LoginKey::new("ann", "web"), session, client: 6, connection: 7 };
        let id = LoginId { key: login.key.clone(), session };
        let age = Duration::from_millis(8);
        let partition = Partition::from_number(9).unwrap();
        let result = |status| Message::LoginResult(LoginResult { id: 1, view: 2, status });
        let entry = |token| ReportEntry { login: login.clone(), age, token };
        let messages = [
            Message::Login(LoginRequest {
                id: 1,
                view: 2,
                login: login.clone(),
                age,
                delayed: age,
                waits_for_displaced: true,
            }),
            result(LoginStatus::Ok(token)),
            result(LoginStatus::Replaced),
            result(LoginStatus::NewerView),
            result(LoginStatus::Unavailable),
            result(LoginStatus::Later(age)),
            Message::Displace(id.clone()),
            Message::Displaced(id.clone()),
            Message::Logout(id),
            Message::Report(Report {
                view: 2,
                entries: vec![entry(Some(token)), entry(None)],
                partitions: vec![partition],
                is_last: true,
            }),
            Message::Check(Check { view: 2, sums: vec![(partition, Sum { count: 1, xor: 2 })] }),
            Message::Check(Check { view: 2, sums: Vec::new() }),
            Message::Differ { view: 2, partitions: vec![partition] },
        ];
        for message in messages {
            assert_eq!(Frame::from(message.clone()).message.map(Message::from_frame), Some(Ok(message)));
        }
    }
}

//! The client's handling of received packets.

use std::borrow::Cow;

use super::{ClientError, ClientEvent, ClientProtocol, ClientState, ErrorBody};
use crate::compress::inflate;
use crate::dictionary::RouteDictionary;
use crate::handshake::HandshakeResponse;
use crate::kick::{Away, KickReason, parse_kick};
use crate::message::{Message, MessageHead, Route, decode_message};
use crate::packet::{ACK_PACKET, Packet, PacketKind};
use crate::time::Millis;

impl ClientProtocol {
    pub(super) fn handle_packet(&mut self, now: Millis, packet: Packet<'_>) -> Result<(), ClientError> {
        self.heartbeat.handle_life(now);

        match (packet.kind, self.state) {
            (PacketKind::Handshake, ClientState::Handshaking) => {
                let response = HandshakeResponse::parse(&packet.body)
                    .map_err(|source| ClientError::Handshake { source })?;
                self.handle_response(now, response)?;
            }
            (PacketKind::Heartbeat, _) => self.heartbeat.handle_heartbeat(now),
            (PacketKind::Data, ClientState::Working) => {
                let body_len = packet.body.len();
                self.handle_message(packet.body)?;
                if let Some(resumption) = &mut self.resumption {
                    resumption.handle_received(now, body_len, &mut self.unsent);
                }
            }
            (PacketKind::Kick, _) => self.handle_kick(&packet.body),
            (kind, _) => return Err(ClientError::UnexpectedPacket { kind }),
        }
        Ok(())
    }

    fn handle_kick(&mut self, body: &[u8]) {
        let Some(Away { away_ms: within_ms, resume }) = Away::parse(body) else {
            self.events.push_back(ClientEvent::Kicked { reason: parse_kick(body) });
            return self.end_session();
        };

        if resume && self.has_session() {
            self.is_rechecked = parse_kick(body).code() == Some(KickReason::RECHECK);
            self.events.push_back(ClientEvent::SentAway { within_ms });
            if !self.is_kept_when_sent_away {
                self.enter_closed();
            }
            return;
        }

        // A server repeats this only by mistake.
        if !self.is_sent_away {
            self.events.push_back(ClientEvent::SentAway { within_ms });
        }
        if self.is_kept_when_sent_away && self.state == ClientState::Working {
            self.is_sent_away = true;
            if let Some(resumption) = &mut self.resumption {
                resumption.forget();
            }
        } else {
            self.end_session();
        }
    }

    fn handle_response(&mut self, now: Millis, mut response: HandshakeResponse) -> Result<(), ClientError> {
        if !response.is_ok() {
            let code = response.code;
            self.events.push_back(ClientEvent::Rejected { code, response });
            // After any other rejection, the server may still hold the session.
            if code == HandshakeResponse::CODE_GONE {
                self.end_session();
            } else {
                self.enter_closed();
            }
            return Ok(());
        }

        let returned = match &mut self.resumption {
            Some(resumption) => {
                resumption.handle_response(&mut response).map_err(|source| ClientError::Resume { source })?
            }
            None => None,
        };

        // The previous connection's dictionary may come from a different server version.
        let codes = response.sys.as_ref().and_then(|sys| sys.dict.as_ref().or(sys.route_to_code.as_ref()));
        self.dictionary = codes.map(RouteDictionary::from_peer).unwrap_or_default();
        self.send_limit = response.sys.as_ref().and_then(|sys| sys.send_limit);
        if let Some(sys) = &response.sys {
            self.heartbeat.start(now, sys.heartbeat);
        }

        self.state = ClientState::Working;
        self.unsent.tail().extend_from_slice(&ACK_PACKET);

        match (returned, &mut self.resumption) {
            (Some(returned), Some(resumption)) if returned.continues() => {
                resumption.replay(self.unsent.tail(), |id| self.in_flight.is_awaited(id, now));
                self.events.push_back(ClientEvent::Resumed { returned, response });
            }
            (returned, _) => {
                if let Some(returned) = returned {
                    let outstanding = self.in_flight.drain();
                    self.events.push_back(ClientEvent::SessionLost { reason: returned.reason, outstanding });
                }
                self.events.push_back(ClientEvent::Connected { response });
            }
        }
        Ok(())
    }

    fn handle_message(&mut self, body: Cow<'_, [u8]>) -> Result<(), ClientError> {
        let message = decode_message(&body).map_err(|source| ClientError::Message { source })?;
        let Message { head, is_compressed, payload } = message;

        match head {
            MessageHead::Response { id, is_error } => {
                // The request timed out or was canceled.
                if !self.in_flight.remove(id) {
                    return Ok(());
                }
                let payload_len = payload.len();
                let payload = self.owned_payload(body, payload_len, is_compressed)?;
                let result = if is_error { Err(ErrorBody { payload }) } else { Ok(payload) };
                self.events.push_back(ClientEvent::Response { id, result });
            }
            MessageHead::Push { route } => {
                let route = match route {
                    Route::Name(name) => name.into_owned(),
                    Route::Code(code) => match self.dictionary.route(code) {
                        Some(name) => name.to_owned(),
                        None => return Err(ClientError::UnknownRouteCode { code }),
                    },
                };
                let payload_len = payload.len();
                let payload = self.owned_payload(body, payload_len, is_compressed)?;
                self.events.push_back(ClientEvent::Push { route, payload });
            }
            MessageHead::Request { .. } | MessageHead::Notify { .. } => {
                return Err(ClientError::UnexpectedMessage);
            }
        }
        Ok(())
    }

    /// Returns the last `payload_len` bytes of a body, decompressing them if necessary. Otherwise an owned
    /// buffer is reused, and a borrowed one is copied.
    fn owned_payload(
        &self,
        body: Cow<'_, [u8]>,
        payload_len: usize,
        is_compressed: bool,
    ) -> Result<Vec<u8>, ClientError> {
        let head_len = body.len().saturating_sub(payload_len);
        if is_compressed {
            let compressed = body.get(head_len..).unwrap_or_default();
            return inflate(compressed, self.config.inflated_len_max)
                .map_err(|source| ClientError::Inflate { source });
        }

        Ok(match body {
            Cow::Borrowed(body) => body.get(head_len..).unwrap_or_default().to_vec(),
            Cow::Owned(mut body) => {
                body.drain(..head_len);
                body
            }
        })
    }
}

//! Decodes frames into payload chunks and control frames.
//!
//! Invariants: a complete data frame in the input causes no allocation; the state of an incomplete message is
//! freed at its end, so an idle connection needs only a pointer.

use super::close::CloseFrame;
use super::error::WsError;
use super::header::{Header, Opcode, Role, parse_header};
use super::limits::{CONTROL_LEN_MAX, FRAME_HEADER_LEN_MAX, WsLimits};
use super::mask::apply_mask;
use super::utf8::{NotUtf8, Utf8Check};

/// A data message's declared type. It is informational only: both types carry packets, because some clients
/// use text messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum DataKind {
    /// Valid UTF-8 so far, unless decoded by [`WsDecoder::decode_bytes`].
    Text,
    /// Any bytes.
    Binary,
}

/// Validation of the payload of text messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum TextCheck {
    #[default]
    Utf8,
    None,
}

/// Payload of a Ping or Pong: at most 125 bytes, stored inline.
#[derive(Clone, PartialEq, Eq)]
pub struct Control {
    bytes: [u8; CONTROL_LEN_MAX],
    len: u8,
}

impl Control {
    /// A control payload. `None` if `payload` is longer than 125 bytes.
    #[must_use]
    pub fn new(payload: &[u8]) -> Option<Self> {
        let mut control = Self::default();
        let len = u8::try_from(payload.len()).ok()?;
        control.bytes.get_mut(..payload.len())?.copy_from_slice(payload);
        control.len = len;
        Some(control)
    }

    /// The payload.
    #[must_use]
    pub fn as_slice(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.len)).unwrap_or_default()
    }

    /// Appends as many bytes as fit.
    fn extend(&mut self, payload: &[u8]) {
        let free = self.bytes.iter_mut().skip(usize::from(self.len));
        for (slot, &byte) in free.zip(payload) {
            *slot = byte;
            self.len += 1;
        }
    }
}

impl Default for Control {
    fn default() -> Self {
        Self { bytes: [0; CONTROL_LEN_MAX], len: 0 }
    }
}

impl std::fmt::Debug for Control {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Control").field(&self.as_slice()).finish()
    }
}

/// A decoder event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WsEvent<'a> {
    /// A chunk of a data message's payload, unmasked in place. Chunks are returned as they arrive, without
    /// reassembly.
    Data {
        /// Declared type of the message.
        kind: DataKind,
        /// The chunk. Empty only at the end of a message.
        bytes: &'a [u8],
        /// Whether this is the message's last chunk.
        is_end: bool,
    },
    /// The caller must respond with a Pong that has the same payload, unless it has sent a Close frame.
    Ping(Control),
    /// The response to a Ping, or an unsolicited Pong.
    Pong(Control),
    /// The peer is closing the connection. Further input is discarded.
    Close(Option<CloseFrame>),
}

/// Decodes WebSocket messages from a byte stream that arrives in chunks of any size.
///
/// It is pointer-sized, and holds no buffer between messages.
///
/// ```
/// use dunlin_wire::ws::{DataKind, Role, WsDecoder, WsEvent, WsLimits};
///
/// let mut bytes = *b"\x82\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58";
/// let mut input = &mut bytes[..];
/// let mut decoder = WsDecoder::new();
/// while let Some(event) = decoder.decode(&mut input, Role::Server, &WsLimits::DEFAULT)? {
///     assert_eq!(event, WsEvent::Data { kind: DataKind::Binary, bytes: b"Hello", is_end: true });
/// }
/// assert!(decoder.is_idle());
/// # Ok::<(), dunlin_wire::ws::WsError>(())
/// ```
#[derive(Debug, Default)]
pub struct WsDecoder {
    partial: Option<Box<Partial>>,
}

const _: () = assert!(size_of::<WsDecoder>() == size_of::<usize>());

impl WsDecoder {
    /// A decoder at the start of a message.
    #[must_use]
    pub const fn new() -> Self {
        Self { partial: None }
    }

    /// Decodes the next event from the front of `input`, and advances `input`. `None` if all of `input` was
    /// consumed.
    ///
    /// Limits are checked when a frame header is complete, before the payload. `role` and `limits` must be
    /// the same for the whole connection.
    ///
    /// # Errors
    ///
    /// [`WsError`] if the peer violated a rule or a limit. All later input is discarded.
    #[inline]
    pub fn decode<'a>(
        &mut self,
        input: &mut &'a mut [u8],
        role: Role,
        limits: &WsLimits,
    ) -> Result<Option<WsEvent<'a>>, WsError> {
        self.decode_as(TextCheck::Utf8, input, role, limits)
    }

    /// Like [`decode`](Self::decode), without UTF-8 validation: some clients send packets in text messages.
    /// For receivers that never use a payload as text.
    ///
    /// # Errors
    ///
    /// Same as [`decode`](Self::decode), except for [`WsError::TextNotUtf8`].
    #[inline]
    pub fn decode_bytes<'a>(
        &mut self,
        input: &mut &'a mut [u8],
        role: Role,
        limits: &WsLimits,
    ) -> Result<Option<WsEvent<'a>>, WsError> {
        self.decode_as(TextCheck::None, input, role, limits)
    }

    #[inline]
    fn decode_as<'a>(
        &mut self,
        check: TextCheck,
        input: &mut &'a mut [u8],
        role: Role,
        limits: &WsLimits,
    ) -> Result<Option<WsEvent<'a>>, WsError> {
        if self.partial.is_none()
            && let Some((header, payload)) = take_whole_message(input, role, limits)
        {
            return self.finish_whole(check, &header, payload).map(Some);
        }
        if input.is_empty() {
            return Ok(None);
        }
        self.decode_in_pieces(check, input, role, limits)
    }

    /// Whether the decoder is between two messages, where the stream may end without loss.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.partial.as_ref().is_none_or(|partial| partial.is_between_messages())
    }

    #[inline]
    fn finish_whole<'a>(
        &mut self,
        check: TextCheck,
        header: &Header,
        payload: &'a mut [u8],
    ) -> Result<WsEvent<'a>, WsError> {
        if let Some(key) = header.mask {
            apply_mask(payload, key);
        }
        let mut kind = DataKind::Binary;
        if header.opcode == Opcode::Text {
            kind = DataKind::Text;
            if check == TextCheck::Utf8 && std::str::from_utf8(payload).is_err() {
                self.partial.get_or_insert_default().is_spent = true;
                return Err(WsError::TextNotUtf8);
            }
        }
        Ok(WsEvent::Data { kind, bytes: payload, is_end: true })
    }

    #[cold]
    fn decode_in_pieces<'a>(
        &mut self,
        check: TextCheck,
        input: &mut &'a mut [u8],
        role: Role,
        limits: &WsLimits,
    ) -> Result<Option<WsEvent<'a>>, WsError> {
        let partial = self.partial.get_or_insert_default();
        partial.text_check = check;
        let result = partial.decode(input, role, limits);
        if result.is_err() {
            partial.is_spent = true;
        } else if partial.is_blank() {
            self.partial = None;
        }
        result
    }
}

/// Fast path for input that starts with a complete single-frame message within the limit. Otherwise nothing
/// is consumed, and the slow path reports any error.
#[inline]
fn take_whole_message<'a>(
    input: &mut &'a mut [u8],
    role: Role,
    limits: &WsLimits,
) -> Option<(Header, &'a mut [u8])> {
    let header = parse_header(input, role).ok()??;
    let is_data = matches!(header.opcode, Opcode::Binary | Opcode::Text);
    let payload_len = usize::try_from(header.payload_len).ok()?;
    let is_whole = input.len() - header.len >= payload_len;
    if !is_data || !header.is_fin || !is_whole || header.payload_len > limits.message_len_max {
        return None;
    }
    let _ = take(input, header.len);
    Some((header, take(input, payload_len)))
}

/// Removes up to `len` bytes from the front of `input`.
#[inline]
fn take<'a>(input: &mut &'a mut [u8], len: usize) -> &'a mut [u8] {
    let all = std::mem::take(input);
    let (front, rest) = all.split_at_mut(len.min(all.len()));
    *input = rest;
    front
}

/// State of a stream that is not between two messages.
#[derive(Debug, Default)]
struct Partial {
    /// The bytes of an incomplete header.
    header: [u8; FRAME_HEADER_LEN_MAX],
    header_len: u8,
    /// A Close frame or an error was decoded. Later input is discarded.
    is_spent: bool,
    text_check: TextCheck,
    /// Pings and Pongs since the end of the last data message.
    control_frames: u32,
    frame: Option<Frame>,
    message: Option<Message>,
    /// The partial payload of the control frame in `frame`. Boxed, because control frames are rarely split
    /// across reads.
    control: Option<Box<Control>>,
}

/// A frame with an incomplete payload.
#[derive(Debug, Clone, Copy)]
struct Frame {
    opcode: Opcode,
    is_fin: bool,
    /// The masking key, rotated for the next byte.
    mask: Option<[u8; 4]>,
    missing_len: u64,
}

/// An incomplete data message.
#[derive(Debug, Clone, Copy)]
struct Message {
    kind: DataKind,
    fragments: u32,
    len: u64,
    utf8: Utf8Check,
}

impl Partial {
    const fn is_between_messages(&self) -> bool {
        self.header_len == 0 && self.frame.is_none() && self.message.is_none()
    }

    /// Whether the state equals that of a new decoder.
    const fn is_blank(&self) -> bool {
        self.is_between_messages() && self.control_frames == 0 && !self.is_spent
    }

    fn decode<'a>(
        &mut self,
        input: &mut &'a mut [u8],
        role: Role,
        limits: &WsLimits,
    ) -> Result<Option<WsEvent<'a>>, WsError> {
        loop {
            if self.is_spent {
                *input = &mut [];
                return Ok(None);
            }
            let Some(frame) = self.frame else {
                let Some(header) = self.take_header(input, role)? else { return Ok(None) };
                self.begin_frame(&header, limits)?;
                continue;
            };

            if frame.missing_len > 0 && input.is_empty() {
                return Ok(None);
            }

            let bytes = self.take_payload(frame, input);
            let event = if frame.opcode.is_control() {
                self.end_control(frame.opcode, bytes)?
            } else {
                self.end_data(frame.is_fin, bytes)?
            };
            if event.is_some() {
                return Ok(event);
            }
        }
    }

    /// Consumes one header: directly if it is complete in the input, and byte by byte into `header`
    /// otherwise.
    fn take_header(&mut self, input: &mut &mut [u8], role: Role) -> Result<Option<Header>, WsError> {
        if self.header_len == 0
            && let Some(header) = parse_header(input, role)?
        {
            let _ = take(input, header.len);
            return Ok(Some(header));
        }

        while let [byte] = *take(input, 1) {
            if let Some(slot) = self.header.get_mut(usize::from(self.header_len)) {
                *slot = byte;
                self.header_len += 1;
            }
            let (header, _) = self.header.split_at(usize::from(self.header_len));
            if let Some(header) = parse_header(header, role)? {
                self.header_len = 0;
                return Ok(Some(header));
            }
        }
        Ok(None)
    }

    /// Checks the rules that depend on earlier frames, and the limits.
    fn begin_frame(&mut self, header: &Header, limits: &WsLimits) -> Result<(), WsError> {
        let begun = |kind| Message { kind, fragments: 0, len: 0, utf8: Utf8Check::default() };
        match (header.opcode, &mut self.message) {
            (Opcode::Text | Opcode::Binary, Some(_)) => return Err(WsError::StartInsideMessage),
            (Opcode::Text, message) => *message = Some(begun(DataKind::Text)),
            (Opcode::Binary, message) => *message = Some(begun(DataKind::Binary)),
            (Opcode::Continuation, Some(_)) => {}
            (Opcode::Continuation, None) => return Err(WsError::ContinuationOutsideMessage),
            (Opcode::Close, _) => {}
            (Opcode::Ping | Opcode::Pong, _) => self.count_control_frame(limits)?,
        }

        if let Some(message) = &mut self.message
            && !header.opcode.is_control()
        {
            message.add_fragment(header.payload_len, limits)?;
        }

        self.frame = Some(Frame {
            opcode: header.opcode,
            is_fin: header.is_fin,
            mask: header.mask,
            missing_len: header.payload_len,
        });
        Ok(())
    }

    const fn count_control_frame(&mut self, limits: &WsLimits) -> Result<(), WsError> {
        let control_frames_max = limits.control_frames_max;
        if self.control_frames >= control_frames_max {
            return Err(WsError::TooManyControlFrames { control_frames_max });
        }
        self.control_frames += 1;
        Ok(())
    }

    /// Consumes and unmasks the payload bytes in the input. Clears `frame` if the payload is complete.
    fn take_payload<'a>(&mut self, mut frame: Frame, input: &mut &'a mut [u8]) -> &'a [u8] {
        let len = usize::try_from(frame.missing_len).unwrap_or(usize::MAX);
        let bytes = take(input, len);
        frame.mask = frame.mask.map(|key| apply_mask(bytes, key));
        frame.missing_len -= bytes.len() as u64;
        self.frame = if frame.missing_len > 0 { Some(frame) } else { None };
        bytes
    }

    /// Handles a chunk of a control frame. `frame` is `None` after the last one.
    fn end_control(&mut self, opcode: Opcode, bytes: &[u8]) -> Result<Option<WsEvent<'static>>, WsError> {
        let control = self.control.get_or_insert_default();
        control.extend(bytes);
        if self.frame.is_some() {
            return Ok(None);
        }
        let control = std::mem::take(&mut self.control).map_or_else(Control::default, |control| *control);
        Ok(Some(match opcode {
            Opcode::Ping => WsEvent::Ping(control),
            Opcode::Pong => WsEvent::Pong(control),
            _ => {
                let close = CloseFrame::parse(control.as_slice())?;
                self.is_spent = true;
                // The Close frame may have interrupted a message, which will not continue.
                self.message = None;
                WsEvent::Close(close)
            }
        }))
    }

    /// Handles a chunk of a data frame. `frame` is `None` after the last one.
    fn end_data<'a>(&mut self, is_fin: bool, bytes: &'a [u8]) -> Result<Option<WsEvent<'a>>, WsError> {
        // Always set: a data frame is accepted only within a message.
        let Some(message) = &mut self.message else { return Ok(None) };
        let kind = message.kind;
        let is_end = is_fin && self.frame.is_none();
        if kind == DataKind::Text && self.text_check == TextCheck::Utf8 {
            message.utf8.push(bytes).map_err(|NotUtf8| WsError::TextNotUtf8)?;
            if is_end && !message.utf8.is_complete() {
                return Err(WsError::TextNotUtf8);
            }
        }
        if is_end {
            self.message = None;
            self.control_frames = 0;
        }
        let is_reported = is_end || !bytes.is_empty();
        Ok(if is_reported { Some(WsEvent::Data { kind, bytes, is_end }) } else { None })
    }
}

impl Message {
    fn add_fragment(&mut self, payload_len: u64, limits: &WsLimits) -> Result<(), WsError> {
        let fragments_max = limits.fragments_max;
        if self.fragments >= fragments_max {
            return Err(WsError::TooManyFragments { fragments_max });
        }
        self.fragments += 1;
        let message_len = self.len.saturating_add(payload_len);
        if message_len > limits.message_len_max {
            let message_len_max = limits.message_len_max;
            return Err(WsError::MessageTooLong { message_len, message_len_max });
        }
        self.len = message_len;
        Ok(())
    }
}

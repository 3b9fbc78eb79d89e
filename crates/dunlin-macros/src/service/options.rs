//! Options of `#[service(..)]`.

use proc_macro2::TokenTree;
use syn::ext::IdentExt as _;
use syn::parse::{Parse, ParseStream};
use syn::{Error, Expr, Ident, LitInt, LitStr, Result, Token, Type};

use super::method::names;
use super::room::{ROOM_OPTIONS, RoomOptions};
use crate::crate_path::CratePath;

/// The default mailbox capacity.
const MAILBOX_DEFAULT: usize = 1024;

/// Conversion of method names to route names.
#[derive(Clone, Copy)]
pub(super) enum Case {
    AsIs,
    Pascal,
    Camel,
}

/// Options of `#[service(..)]`.
pub(super) struct ServiceOptions {
    pub(super) name: Option<LitStr>,
    pub(super) case: Case,
    /// Whether handlers run one at a time. Always set for rooms.
    pub(super) is_serial: bool,
    /// Set for a service with rooms.
    pub(super) room: Option<RoomOptions>,
    pub(super) mailbox: usize,
    pub(super) serializer: Option<Expr>,
    /// Whether routes with serde types use JSON under protobuf.
    pub(super) has_json_fallback: bool,
    /// The events that the service pushes.
    pub(super) events: Vec<Type>,
    /// Whether to generate functions for calls from other nodes.
    pub(super) has_client: bool,
    pub(super) krate: CratePath,
    /// Errors that don't prevent checking the rest.
    pub(super) mistakes: Vec<Error>,
}

impl Default for ServiceOptions {
    fn default() -> Self {
        Self {
            name: None,
            case: Case::AsIs,
            is_serial: false,
            room: None,
            mailbox: MAILBOX_DEFAULT,
            serializer: None,
            has_json_fallback: false,
            events: Vec::new(),
            has_client: false,
            krate: CratePath::default(),
            mistakes: Vec::new(),
        }
    }
}

impl Parse for ServiceOptions {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let mut options = Self::default();
        let mut mailbox = None;
        let mut room = RoomOptions::default();
        // `room` may follow an unknown option.
        let is_room = names(input.cursor().token_stream(), "room");

        while !input.is_empty() {
            // The other options stay in effect, because methods are checked against them.
            if let Err(mistake) = options.parse_option(input, &mut mailbox, &mut room, is_room) {
                options.mistakes.push(mistake);
                while !input.is_empty() && !input.peek(Token![,]) {
                    input.parse::<TokenTree>()?;
                }
            }
            if !input.is_empty() {
                input.parse::<Token![,]>()?;
            }
        }

        options.room = room.finish(options.is_serial, &mut options.mistakes);
        options.is_serial |= options.room.is_some();
        match mailbox.map(|len| mailbox_len(&len, options.is_serial)) {
            Some(Ok(len)) => options.mailbox = len,
            Some(Err(mistake)) => options.mistakes.push(mistake),
            None => {}
        }
        Ok(options)
    }
}

impl ServiceOptions {
    fn parse_option(
        &mut self,
        input: ParseStream<'_>,
        mailbox: &mut Option<LitInt>,
        room: &mut RoomOptions,
        is_room: bool,
    ) -> Result<()> {
        let option = input.call(Ident::parse_any)?;

        match option.to_string().as_str() {
            "client" => self.has_client = true,
            "crate" => self.krate = value(input, &option)?,
            "events" => self.events.extend(events(input, &option)?),
            "json_fallback" => self.has_json_fallback = true,
            "serial" => self.is_serial = true,
            "name" => self.name = Some(service_name(value(input, &option)?)?),
            "rename" => self.case = case(&value(input, &option)?)?,
            "mailbox" => *mailbox = Some(value(input, &option)?),
            "serializer" => self.serializer = Some(value(input, &option)?),
            _ if room.parse_option(&option, input)? => {}
            _ => {
                let (subject, own) =
                    if is_room { ("a room", ROOM_OPTIONS) } else { ("a service", "`serial`, `room`") };
                let message = format!(
                    "unknown option `{option}`; {subject} accepts `name`, `rename`, {own}, `mailbox`, \
                     `serializer`, `json_fallback`, `events`, `client` and `crate`"
                );
                return Err(Error::new(option.span(), message));
            }
        }

        Ok(())
    }
}

/// Parses the value after `option =`.
pub(super) fn value<T: Parse>(input: ParseStream<'_>, option: &Ident) -> Result<T> {
    if !input.peek(Token![=]) {
        return Err(Error::new(option.span(), format!("`{option}` needs a value: `{option} = ..`")));
    }
    input.parse::<Token![=]>()?;
    input.parse()
}

fn events(input: ParseStream<'_>, option: &Ident) -> Result<impl Iterator<Item = Type> + use<>> {
    if !input.peek(syn::token::Paren) {
        return Err(Error::new(option.span(), "`events` needs a list of types: `events(Line, Left)`"));
    }
    let list;
    syn::parenthesized!(list in input);
    Ok(list.parse_terminated(Type::parse, Token![,])?.into_iter())
}

fn service_name(name: LitStr) -> Result<LitStr> {
    if name.value().is_empty() {
        return Err(Error::new(name.span(), "a service name cannot be empty"));
    }
    Ok(name)
}

fn mailbox_len(len: &LitInt, is_serial: bool) -> Result<usize> {
    match len.base10_parse() {
        _ if !is_serial => Err(Error::new(len.span(), "only a serial service has a mailbox: add `serial`")),
        Ok(0) => Err(Error::new(len.span(), "`mailbox` must be at least 1, or every call would be rejected")),
        parsed => parsed,
    }
}

fn case(name: &LitStr) -> Result<Case> {
    match name.value().as_str() {
        "PascalCase" => Ok(Case::Pascal),
        "camelCase" => Ok(Case::Camel),
        "snake_case" => Ok(Case::AsIs),
        _ => Err(Error::new(name.span(), "`rename` must be \"PascalCase\", \"camelCase\" or \"snake_case\"")),
    }
}

impl Case {
    pub(super) fn apply(self, method: &str) -> String {
        let is_first_upper = match self {
            Self::AsIs => return method.to_owned(),
            Self::Pascal => true,
            Self::Camel => false,
        };
        let words = method.split('_').filter(|word| !word.is_empty());
        words
            .enumerate()
            .map(|(at, word)| if at > 0 || is_first_upper { capitalised(word) } else { word.to_owned() })
            .collect()
    }
}

fn capitalised(word: &str) -> String {
    let mut characters = word.chars();
    characters.next().map(|first| first.to_uppercase().chain(characters).collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use quote::quote;

    use super::*;

    #[test]
    fn one_wrong_option_causes_one_message() {
        let block = quote!(impl Farm { #[request(enter)] async fn enter(&mut self, Msg(_): Msg<String>) -> Result<()> {} });
        for (options, expected) in [
            (quote!(room, saved = "10"), "with a unit"),
            (quote!(saved = 10, room, version = 2, migrate = upgrade), "string literal"),
            (quote!(room, mailbox = 0), "must be at least 1"),
            (quote!(room, rejoin = "60Hz"), "with a unit"),
            (quote!(room, lingers), "needs a value"),
            (quote!(linger = "1m", room), "`rejoin`, `lingers`"),
            (quote!(room, saved = "1s", version = 2), "add `migrate = "),
            (quote!(room, saved = "1s", migrate = upgrade), "add `version = 2`"),
            (quote!(room, ephemeral, version = 2, migrate = upgrade), "remove `ephemeral`"),
            (quote!(room, ephemeral, saved = "1s"), "use only one of"),
            (quote!(room, moves), "unknown option `moves`"),
            (quote!(room, version = 2, migrate = up, writes = 1), "add `downgrade = "),
            (quote!(room, version = 2, migrate = up, downgrade = down), "add `writes = 1`"),
            (quote!(room, version = 2, migrate = up, writes = 2, downgrade = down), "must be lower"),
            (quote!(room, writes = 1, downgrade = down), "must be lower"),
        ] {
            let code = crate::service::expand(options, &block).to_string();
            assert!(code.matches("compile_error").count() == 1 && code.contains(expected), "{code}");
        }
    }

    #[test]
    fn options_of_a_room_become_calls_of_its_builder() {
        let block = quote!(impl Farm {
            #[every("60Hz")] async fn tick(&mut self) {}
            #[synced] fn size(&self) -> u8 {}
        });
        let options = quote!(room, in_memory, rejoin = "10s", lingers = "1m", sync_every = "60Hz");
        let code = crate::service::expand(options, &block).to_string().replace(' ', "");
        for call in [
            ".serialized().in_memory()",
            ".rejoin(::core::time::Duration::new(10u64,0u32))",
            ".lingers(::core::time::Duration::new(60u64,0u32))",
            ".sync_every(::core::time::Duration::new(0u64,16666667u32))",
            ".every(::core::time::Duration::new(0u64,16666667u32),",
        ] {
            assert!(code.contains(call) && !code.contains("compile_error"), "{call} in {code}");
        }
    }

    #[test]
    fn cases_join_the_words_of_a_method() {
        assert_eq!(Case::Pascal.apply("join_room"), "JoinRoom");
        assert_eq!(Case::Camel.apply("join_room"), "joinRoom");
        assert_eq!(Case::AsIs.apply("join_room"), "join_room");
        assert_eq!(Case::Pascal.apply("_join"), "Join");
    }
}

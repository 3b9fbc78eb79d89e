//! `#[service(room)]`: its options, how a handler selects a call's room, and the generated code for both.

use std::time::Duration;

use proc_macro2::{Span, TokenStream};
use quote::{quote, quote_spanned};
use syn::parse::ParseStream;
use syn::{Error, Expr, Ident, LitInt, LitStr, Member, Result, Signature, Token, Type};

use super::Mistakes;
use super::expand::at;
use super::method::{Method, Role, period, typed};
use super::options::{ServiceOptions, value};
use super::stubs::is_named;

/// The room-only options, listed in the error for an unknown option.
pub(super) const ROOM_OPTIONS: &str = "`members_max`, `spectators_max`, `idle`, `many`, `gathers`, `strict`, \
    `ephemeral`, `in_memory`, `saved`, `rejoin`, `lingers`, `version`, `migrate`, `writes`, `downgrade`, \
    `sync_every`";

/// Options of `#[service(room, ..)]`.
#[derive(Default)]
pub(super) struct RoomOptions {
    /// Span of `room`.
    room: Option<Span>,
    /// First option that requires `room`.
    first: Option<Ident>,
    members_max: Option<LitInt>,
    spectators_max: Option<LitInt>,
    idle: Option<Duration>,
    /// Whether a session may be in several rooms.
    pub(super) has_many: bool,
    /// Whether rooms end with their node, and so needn't be serializable.
    is_ephemeral: bool,
    /// Whether rooms move, but are never saved.
    is_in_memory: bool,
    /// Whether rooms invite their members to their nodes.
    gathers: bool,
    /// Whether two rooms with one key never run at the same time.
    is_strict: bool,
    /// The interval between saves, for rooms that outlive their members.
    saved: Option<Duration>,
    /// The same for the framework's own rooms, whose application may have no store.
    stored_if_possible: Option<Duration>,
    /// For the framework's own rooms, another room service that comes with them.
    needs_rooms: Option<Type>,
    /// How long a member keeps its seat after a crash.
    rejoin: Option<Duration>,
    /// How long a room's key stays finished after the room ends.
    lingers: Option<Duration>,
    /// The room type's version.
    version: Option<LitInt>,
    /// The function that migrates values from older versions.
    migrate: Option<Expr>,
    /// The older version in which rooms are still written.
    writes: Option<LitInt>,
    /// Function that converts a room to that version.
    downgrade: Option<Expr>,
    /// The interval between state sync rounds, and its option's span.
    sync_every: Option<(Duration, Span)>,
}

impl RoomOptions {
    /// Parses one option. Returns `false` if it isn't a room option.
    pub(super) fn parse_option(&mut self, option: &Ident, input: ParseStream<'_>) -> Result<bool> {
        match option.to_string().as_str() {
            "room" => {
                self.room = Some(option.span());
                return Ok(true);
            }
            "members_max" => self.members_max = Some(members_max(value(input, option)?)?),
            "spectators_max" => self.spectators_max = Some(value(input, option)?),
            "idle" => self.idle = Some(period::parse(&value::<LitStr>(input, option)?)?),
            "many" => self.has_many = true,
            "ephemeral" => self.is_ephemeral = true,
            "in_memory" => self.is_in_memory = true,
            "gathers" => self.gathers = true,
            "strict" => self.is_strict = true,
            "saved" => self.saved = Some(period::parse(&value::<LitStr>(input, option)?)?),
            "stored_if_possible" => {
                self.stored_if_possible = Some(period::parse(&value::<LitStr>(input, option)?)?);
            }
            "needs_rooms" => self.needs_rooms = Some(value(input, option)?),
            "rejoin" => self.rejoin = Some(period::parse(&value::<LitStr>(input, option)?)?),
            "lingers" => self.lingers = Some(period::parse(&value::<LitStr>(input, option)?)?),
            "version" => self.version = Some(version(value(input, option)?)?),
            "migrate" => self.migrate = Some(value(input, option)?),
            "writes" => self.writes = Some(version(value(input, option)?)?),
            "downgrade" => self.downgrade = Some(value(input, option)?),
            "sync_every" => {
                let every = period::parse_rate(&value::<LitStr>(input, option)?)?;
                self.sync_every = Some((every, option.span()));
            }
            _ => return Ok(false),
        }

        self.first.get_or_insert_with(|| option.clone());
        Ok(true)
    }

    /// Returns the options if the service has rooms, and records any errors in them.
    pub(super) fn finish(self, is_serial: bool, mistakes: &mut Vec<Error>) -> Option<Self> {
        match (self.room, &self.first) {
            (Some(span), _) if is_serial => {
                let message = "room handlers already run one at a time: remove `serial`";
                mistakes.push(Error::new(span, message));
            }
            (None, Some(option)) => {
                mistakes.push(Error::new(option.span(), format!("only rooms accept `{option}`: add `room`")));
            }
            (Some(span), _) if self.has_conflicting_survival() => {
                mistakes.push(Error::new(span, "use only one of `ephemeral`, `in_memory` and `saved`"));
            }
            // An invalid option would look like a missing one.
            _ if mistakes.is_empty() => {
                mistakes.extend(self.check_version().and_then(|()| self.check_writes()).err());
            }
            _ => {}
        }

        if self.room.is_some() { Some(self) } else { None }
    }

    fn has_conflicting_survival(&self) -> bool {
        [self.is_ephemeral, self.is_in_memory, self.saved.is_some()]
            .into_iter()
            .filter(|is_set| *is_set)
            .count()
            > 1
    }

    fn check_version(&self) -> Result<()> {
        let message = match (&self.version, &self.migrate) {
            (None, None) => return Ok(()),
            (None, Some(migrate)) => {
                return Err(Error::new_spanned(
                    migrate,
                    "`migrate` converts rooms from older versions: add `version = 2`",
                ));
            }
            _ if self.is_ephemeral => "only rooms that survive have a version: remove `ephemeral`",
            (Some(version), None) if version.base10_parse::<u32>()? > 1 => {
                "rooms from older versions must be converted: add `migrate = Self::migrate`, with `fn \
                 migrate(earlier: dunlin::EarlierRoom<'_>) -> dunlin::Result<Self>`"
            }
            _ => return Ok(()),
        };
        Err(Error::new_spanned(&self.version, message))
    }

    fn check_writes(&self) -> Result<()> {
        let Some(writes) = &self.writes else {
            let message = "`downgrade` converts rooms to an older version: add `writes = 1`";
            return self.downgrade.as_ref().map_or(Ok(()), |path| Err(Error::new_spanned(path, message)));
        };
        let version = self.version.as_ref().map_or(Ok(1), LitInt::base10_parse::<u32>)?;
        let message = if writes.base10_parse::<u32>()? >= version {
            "`writes` must be lower than `version`; without it, rooms are written in the current version"
        } else if self.downgrade.is_none() {
            "add `downgrade = Self::downgrade`, with `fn downgrade(&self) -> dunlin::Result<OlderType>`"
        } else {
            return Ok(());
        };
        Err(Error::new_spanned(writes, message))
    }

    /// Checks that a service with `sync_every` has parts.
    pub(super) fn check_sync_every(&self, methods: &[Method]) -> Result<()> {
        match self.sync_every {
            Some((_, span)) if !methods.iter().any(|method| matches!(method.role, Role::Synced(_))) => {
                let message = "this room has no state to send: write `#[synced]` above a method that returns what members see, or leave out `sync_every`";
                Err(Error::new(span, message))
            }
            _ => Ok(()),
        }
    }

    /// Generates the builder with the given options. A type without serde's traits is reported at `type_span`.
    pub(super) fn mounted(&self, mailbox: usize, type_span: Span) -> TokenStream {
        let members_max = self.members_max.as_ref().map(|count| quote!(.members_max(#count)));
        let spectators_max = self.spectators_max.as_ref().map(|count| quote!(.spectators_max(#count)));
        let time = period::expression;
        let idle = self.idle.map(time).map(|time| quote!(.idle(#time)));
        let saved = self.saved.map(time).map(|time| quote!(.saved(#time)));
        let stored_if_possible =
            self.stored_if_possible.map(time).map(|time| quote!(.stored_if_possible(#time)));
        let sync_every = self.sync_every.map(|(every, _)| time(every)).map(|time| quote!(.sync_every(#time)));
        let rejoin = self.rejoin.map(time).map(|time| quote!(.rejoin(#time)));
        let lingers = self.lingers.map(time).map(|time| quote!(.lingers(#time)));

        let serialized = (!self.is_ephemeral).then(|| quote_spanned!(at(type_span)=> .serialized()));
        let many = self.has_many.then(|| quote!(.many()));
        let strict = self.is_strict.then(|| quote!(.strict()));
        let needs_rooms = self.needs_rooms.as_ref().map(|service| quote!(.needs_rooms::<#service>()));
        let in_memory = self.is_in_memory.then(|| quote!(.in_memory()));
        let gathers = self.gathers.then(|| quote!(.gathers()));

        let version = self.version.as_ref().zip(self.migrate.as_ref());
        let version = version.map(|(version, migrate)| quote!(.version(#version, #migrate)));
        let writes = self.writes.as_ref().zip(self.downgrade.as_ref());
        let writes = writes.map(|(version, downgrade)| quote!(.writes(#version, #downgrade)));

        quote! {
            mount.mailbox(#mailbox) #members_max #spectators_max #idle #many #strict #serialized #in_memory
                #saved #stored_if_possible #gathers #rejoin #lingers #version #writes #sync_every
                #needs_rooms
        }
    }
}

fn version(number: LitInt) -> Result<LitInt> {
    match number.base10_parse::<u32>()? {
        0 => Err(Error::new(number.span(), "rooms without a version have version 1, so the next one is 2")),
        _ => Ok(number),
    }
}

fn members_max(count: LitInt) -> Result<LitInt> {
    match count.base10_parse::<usize>() {
        Ok(0) => Err(Error::new(
            count.span(),
            "the member limit must be at least 1, or no session could enter the room",
        )),
        Ok(_) => Ok(count),
        Err(error) => Err(error),
    }
}

/// How a handler determines a call's room.
#[derive(Default)]
pub(super) enum RoomOf {
    /// The session's current room.
    #[default]
    Session,
    /// The payload contains the key.
    Payload(Named),
    /// The call creates a room.
    Created(Span),
    /// The calling service supplies the key, and the room is opened if it doesn't exist.
    Opened(Span),
}

/// A key in the payload, or in a field of it.
pub(super) struct Named {
    /// `enter`, `join`, `watch` or `to`.
    option: Ident,
    field: Option<Member>,
}

impl RoomOf {
    /// Parses one handler option. Returns `false` if it doesn't select a room.
    pub(super) fn parse_option(&mut self, option: &Ident, input: ParseStream<'_>) -> Result<bool> {
        let named = if option == "create" {
            Self::Created(option.span())
        } else if option == "open" {
            Self::Opened(option.span())
        } else if ["enter", "join", "watch", "to"].iter().any(|name| option == name) {
            let field = if input.peek(Token![=]) { Some(value(input, option)?) } else { None };
            Self::Payload(Named { option: option.clone(), field })
        } else {
            return Ok(false);
        };
        if !matches!(self, Self::Session) {
            let message = "a call targets one room: use only one of `enter`, `join`, `watch`, `to`, \
                           `create` and `open`";
            return Err(Error::new(option.span(), message));
        }
        *self = named;
        Ok(true)
    }

    /// Whether the call itself names or creates the room.
    pub(super) const fn is_in_call(&self) -> bool {
        !matches!(self, Self::Session | Self::Opened(_))
    }

    /// Whether the route has the option `to`.
    pub(super) fn is_named_without_entering(&self) -> bool {
        matches!(self, Self::Payload(named) if named.option == "to")
    }

    /// The route's target in the API document, and the payload field that holds the key.
    pub(super) fn described(&self) -> (String, Option<String>) {
        match self {
            Self::Session | Self::Opened(_) => ("member".to_owned(), None),
            Self::Created(_) => ("create".to_owned(), None),
            Self::Payload(Named { option, field }) => {
                let field = field.as_ref().map(|field| quote!(#field).to_string().replace("r#", ""));
                // Clients see no difference: both enter an existing room.
                (if option == "watch" { "join".to_owned() } else { option.to_string() }, field)
            }
        }
    }

    /// Whether the session enters the room.
    pub(super) fn enters(&self) -> bool {
        matches!(self, Self::Created(_)) || matches!(self, Self::Payload(named) if named.option != "to")
    }

    /// Checks whether a handler of this service can name its room in this way.
    pub(super) fn check(
        &self,
        is_internal: bool,
        sig: &Signature,
        options: &ServiceOptions,
        mistakes: &mut Mistakes,
    ) {
        let span = match self {
            Self::Session => None,
            Self::Payload(named) => Some(named.option.span()),
            Self::Created(span) | Self::Opened(span) => Some(*span),
        };

        match (&options.room, span, self) {
            (None, Some(span), _) => {
                mistakes.add(span, "only room handlers can target a room: write `#[service(room)]`");
            }
            (Some(_), Some(span), Self::Opened(_)) if !is_internal => {
                mistakes.add(
                    span,
                    "`open` is for calls from other services: add `internal`, or let clients open the room \
                     with `enter`",
                );
            }
            (Some(room), None, _) if room.has_many && !is_internal => {
                let message = "with `many`, a session can be in several rooms, so the payload must name \
                               the target room: add `to = field`";
                mistakes.add(sig.ident.span(), message);
            }
            (Some(_), Some(span), Self::Payload(_))
                if !sig.inputs.iter().filter_map(typed).any(is_payload) =>
            {
                mistakes
                    .add(span, "the payload names the room, so the handler must take it as `Msg` or `Proto`");
            }
            _ => {}
        }
    }

    /// Generates the expression for a call's room, evaluated after argument extraction.
    pub(super) fn target(&self, method: &Method, names: &[Ident]) -> TokenStream {
        match self {
            Self::Session => quote!(__dunlin::service::codegen::RoomTarget::OfSession),
            Self::Opened(_) => quote!(__dunlin::service::codegen::RoomTarget::Open),
            Self::Created(_) => quote!(__dunlin::service::codegen::RoomTarget::New),
            Self::Payload(Named { option, field }) => {
                let payload = method.arguments.iter().zip(names).find(|(ty, _)| is_payload(ty));
                let Some((_, payload)) = payload else { return TokenStream::new() };
                let span = field.as_ref().map_or_else(|| option.span(), syn::spanned::Spanned::span);
                let field = field.as_ref().map(|field| quote!(.#field));
                let key = quote_spanned!(at(span)=> __dunlin::service::codegen::KeyField::to_room_key(&#payload.0 #field)?);
                match option.to_string().as_str() {
                    "enter" => quote!(__dunlin::service::codegen::RoomTarget::Enter(#key)),
                    "join" => quote!(__dunlin::service::codegen::RoomTarget::Join(#key)),
                    "watch" => quote!(__dunlin::service::codegen::RoomTarget::Watch(#key)),
                    _ => quote!(__dunlin::service::codegen::RoomTarget::To(#key)),
                }
            }
        }
    }
}

fn is_payload(ty: &Type) -> bool {
    is_named(ty, "Msg") || is_named(ty, "Proto")
}

//! Extractors: the types that a handler can take as arguments.

use std::ops::Deref;
use std::sync::Arc;

use super::call::{Call, CallKind};
use super::origin::CallOrigin;
use super::parts::{AppParts, Needs};
use crate::error::{Error, Result};
use crate::group::Groups;
use crate::session::{Session, Users};
use crate::timer::Timers;

/// A handler argument, which is extracted from the call before the handler runs.
///
/// | argument | provides | on failure |
/// |---|---|---|
/// | [`Session`] | the caller's session | |
/// | [`Uid`] | the logged-in user's ID | 401 |
/// | [`Msg<T>`](super::Msg) | the payload, decoded by the serializer | 400 |
/// | [`Proto<T>`](super::Proto) | the payload, decoded as a protobuf message | 400 |
/// | [`Raw`](super::Raw) | the payload as bytes | |
/// | [`State<T>`] | shared application state | startup fails |
/// | [`Groups`], [`Timers`], [`Users`], [`Rooms`](crate::Rooms), [`Cluster`](crate::Cluster) | application-wide handles | |
/// | [`Route`], [`CallKind`], [`CallOrigin`] | the call's route, kind and origin | |
/// | `Option<Uid>` | the user's ID, if logged in | |
/// | `Result<X>` | the extractor `X`, or its error | |
///
/// You can also write your own extractor:
///
/// ```
/// use dunlin::service::{Call, Extract};
/// use dunlin::{Error, Result};
///
/// #[derive(Clone, Copy)]
/// struct Admin;
///
/// impl Extract for Admin {
///     fn extract(call: &mut Call) -> Result<Self> {
///         call.session().get::<Admin>().ok_or_else(|| Error::forbidden("admins only"))
///     }
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an argument of a handler",
    label = "not an extractor",
    note = "to read the payload as `{Self}`, take `Msg(value): Msg<{Self}>` and derive `serde::Deserialize` for it",
    note = "a state of the application is taken as `State(state): State<{Self}>`"
)]
pub trait Extract: Sized + Send {
    /// Whether the extractor reads the payload. A handler can take only one that does.
    const READS_BODY: bool = false;

    /// Extracts the argument from the call.
    ///
    /// # Errors
    ///
    /// Return an error to reject the call. The client receives it, and the handler doesn't run.
    fn extract(call: &mut Call) -> Result<Self>;

    /// Declares the extractor's requirements, which are checked when the application is built.
    fn needs(needs: &mut Needs) {
        let _ = needs;
    }
}

/// An argument that needs no call, so that hooks and ticks can take it: [`State<T>`], [`Groups`], [`Timers`],
/// [`Users`], [`Rooms`](crate::Rooms) or [`Cluster`](crate::Cluster).
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be an argument of a hook or tick",
    label = "not known without a call",
    note = "hooks and ticks belong to no call: they can take `State<T>`, `Groups`, `Timers`, `Users`, `Rooms` and `Cluster`"
)]
pub trait FromApp: Sized + Send {
    /// Extracts the argument from the application.
    ///
    /// # Errors
    ///
    /// Fails if the application can't provide it.
    fn from_app(app: &AppParts) -> Result<Self>;

    /// Declares the argument's requirements, which are checked when the application is built.
    fn app_needs(needs: &mut Needs) {
        let _ = needs;
    }
}

/// Extracts the logged-in user's ID. Rejects the call with code 401 if the session isn't bound to a user.
///
/// # Examples
///
/// ```
/// use dunlin::{Result, Uid};
///
/// async fn greet(Uid(user): Uid) -> Result<String> {
///     Ok(format!("hello, {user}"))
/// }
/// ```
#[doc(alias = "UserId")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Uid(pub Arc<str>);

/// Extracts shared state that you registered with `app.state(value)`. If it is missing, startup fails.
///
/// # Examples
///
/// ```
/// use dunlin::{App, Result, State};
///
/// struct Prices {
///     sword: u32,
/// }
///
/// async fn price(State(prices): State<Prices>) -> Result<u32> {
///     Ok(prices.sword)
/// }
///
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let app = App::new().state(Prices { sword: 30 }).route("Shop.price", price);
///
/// let client = app.connect().await?;
/// assert_eq!(client.request::<u32>("Shop.price", ()).await?, 30);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct State<T>(pub Arc<T>);

/// Extracts the name of the called route.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route(pub Arc<str>);

impl Extract for Session {
    fn extract(call: &mut Call) -> Result<Self> {
        Ok(call.session().clone())
    }
}

impl Extract for Uid {
    fn extract(call: &mut Call) -> Result<Self> {
        Option::<Self>::extract(call)?.ok_or_else(|| Error::unauthenticated("log in first"))
    }
}

impl Extract for Option<Uid> {
    fn extract(call: &mut Call) -> Result<Self> {
        // The session's queue doesn't order a handler's call, so a login can overtake it in a layer.
        if call.origin() == CallOrigin::Handler {
            return Ok(call.session().uid_of_call()?.map(Uid));
        }
        Ok(call.session().uid().map(Uid))
    }
}

impl<T: Extract> Extract for Result<T> {
    const READS_BODY: bool = T::READS_BODY;

    fn extract(call: &mut Call) -> Result<Self> {
        Ok(T::extract(call))
    }

    fn needs(needs: &mut Needs) {
        T::needs(needs);
    }
}

impl Extract for Route {
    fn extract(call: &mut Call) -> Result<Self> {
        Ok(Self(call.entry().name().clone()))
    }
}

impl Extract for CallKind {
    fn extract(call: &mut Call) -> Result<Self> {
        Ok(call.kind())
    }
}

impl<T: Send + Sync + 'static> Extract for State<T> {
    fn extract(call: &mut Call) -> Result<Self> {
        Self::from_app(call.entry().parts())
    }

    fn needs(needs: &mut Needs) {
        Self::app_needs(needs);
    }
}

impl Extract for CallOrigin {
    fn extract(call: &mut Call) -> Result<Self> {
        Ok(call.origin())
    }
}

impl Extract for Groups {
    fn extract(call: &mut Call) -> Result<Self> {
        Ok(call.groups().for_call_of(call.session().id()))
    }
}

impl Extract for Timers {
    fn extract(call: &mut Call) -> Result<Self> {
        Ok(call.timers().clone())
    }
}

impl Extract for Users {
    fn extract(call: &mut Call) -> Result<Self> {
        Self::from_app(call.entry().parts())
    }
}

impl<T: Send + Sync + 'static> FromApp for State<T> {
    fn from_app(app: &AppParts) -> Result<Self> {
        // The build checks this, unless a handwritten `Service` doesn't declare its needs.
        let missing = || {
            Error::internal("internal error").with_cause(format!("no state `{}`", std::any::type_name::<T>()))
        };
        app.state().map(Self).ok_or_else(missing)
    }

    fn app_needs(needs: &mut Needs) {
        needs.state::<T>();
    }
}

impl FromApp for Groups {
    fn from_app(app: &AppParts) -> Result<Self> {
        Ok(app.groups().clone())
    }
}

impl FromApp for Timers {
    fn from_app(app: &AppParts) -> Result<Self> {
        Ok(app.timers().clone())
    }
}

impl FromApp for Users {
    fn from_app(app: &AppParts) -> Result<Self> {
        Ok(Self::new(app.groups().app()))
    }
}

impl Deref for Uid {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl<T> Deref for State<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> Clone for State<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

//! The ways in which applications differ from `App::for_tests`, as parameters for any test.

use dunlin::service::{Call, Next, Reply, from_fn};
use dunlin::{Admitted, App, Error, Protobuf, Result};

#[derive(Debug, Clone, Copy)]
pub(crate) struct Variant {
    has_login_layer: bool,
    has_protobuf: bool,
}

impl Variant {
    pub(crate) const BARE: Self = Self { has_login_layer: false, has_protobuf: false };
    pub(crate) const ALL: [Self; 4] = [
        Self::BARE,
        Self { has_login_layer: true, has_protobuf: false },
        Self { has_login_layer: false, has_protobuf: true },
        Self { has_login_layer: true, has_protobuf: true },
    ];

    /// Configures an application. Services with serde types need `json_fallback`.
    // Not `expect`, because Clippy exempts the copy that `tests/it` includes.
    #[allow(clippy::print_stdout, reason = "a failed test's output names its variant")]
    pub(crate) fn apply(self, mut app: App) -> App {
        println!("{self:?}");
        if self.has_protobuf {
            app = app.serializer(Protobuf);
        }
        if !self.has_login_layer {
            return app;
        }

        app.layer(from_fn(logged_in)).validate(|session, _| async move {
            if session.uid().is_none() {
                session.bind(session.id().to_string()).await?;
            }
            Ok(Admitted::new())
        })
    }
}

/// The layer that most applications write first. It knows nothing of origins.
pub(crate) async fn logged_in(call: Call, next: Next) -> Result<Reply> {
    if call.session().uid().is_none() && !call.route().starts_with("Login.") {
        return Err(Error::unauthenticated("log in first"));
    }
    next.run(call).await
}

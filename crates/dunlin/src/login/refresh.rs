//! The built-in route that renews a client's login by running the validators again on the existing session.
//!
//! The route is concurrent, so a login can't expire while its renewal waits behind a slow call. A renewal is
//! rejected if a handler changes the session's user in the meantime.

use std::sync::Arc;

use dunlin_wire::HandshakeRequest;
use dunlin_wire::login::{CAP_USER, REFRESH_ROUTE, USER_ROUTE, encode_user_tag};
use serde_json::json;

use crate::context::{AppContext, Verdict};
use crate::error::{Error, Result};
use crate::service::codegen::route_fn;
use crate::service::{Call, Reply, RouteEntry, Router};
use crate::session::{Occasion, Session};

pub(crate) fn built_in_route(app: &AppContext, router: &Router, name: &str) -> Option<Arc<RouteEntry>> {
    let has_logins = app.validator.is_some() || app.logins.is_some();
    if has_logins && name == REFRESH_ROUTE {
        Some(router.built_in_concurrent(name, route_fn(refresh)))
    } else {
        None
    }
}

async fn refresh(call: Call) -> Result<Reply> {
    let session = call.session().clone();
    let Some(validator) = session.app().validator.clone() else {
        return Err(Error::not_found("logins cannot be renewed: the application has no validator"));
    };

    let request = HandshakeRequest::parse(call.body());
    let request = request.map_err(|error| Error::bad_request(error.to_string()))?;
    // With `user/2`, the session itself reports every change.
    let takes_tag = !session.takes_identity() && request.sys.caps.iter().any(|cap| cap == CAP_USER);
    let previous_tag = session.user_tag();

    match session.revalidate(&*validator, request, session.upgrade_headers(), Occasion::Renewal).await {
        Verdict::Admitted(admitted) => {
            if takes_tag {
                push_changed_tag(&session, &previous_tag);
            }
            let user = admitted.into_user().unwrap_or_else(|| json!({}));
            Ok(Reply::text(user.to_string()))
        }
        Verdict::Rejected(rejection) => {
            let error = Error::new(rejection.code().into(), rejection.message().to_owned());
            Err(match rejection.user() {
                Some(user) => error.with_details(user),
                None => error,
            })
        }
        Verdict::OtherUser => Err(Error::new(409, "the session belongs to another user")),
    }
}

fn push_changed_tag(session: &Session, previous: &str) {
    let tag = session.user_tag();
    if tag != previous {
        // A client that misses this push receives the tag when it resumes.
        session.push_raw(USER_ROUTE, encode_user_tag(&tag)).ok();
    }
}

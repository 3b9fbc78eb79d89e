//! The cluster page's assets, embedded in the binary.

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};

/// The JavaScript module shared with the playground's page.
#[doc(hidden)] // Hidden because it only shares an asset with the playground.
pub const UPDATE_SCRIPT: &str = include_str!("../page/update.js");

/// Each file's path under `/admin/`, content type and contents.
const FILES: [(&str, &str, &str); 15] = [
    ("", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("actions.js", "text/javascript; charset=utf-8", include_str!("../page/actions.js")),
    ("admin.css", "text/css; charset=utf-8", include_str!("../page/admin.css")),
    ("admin.js", "text/javascript; charset=utf-8", include_str!("../page/admin.js")),
    ("content.js", "text/javascript; charset=utf-8", include_str!("../page/content.js")),
    ("failures.js", "text/javascript; charset=utf-8", include_str!("../page/failures.js")),
    ("feed.js", "text/javascript; charset=utf-8", include_str!("../page/feed.js")),
    ("graph.js", "text/javascript; charset=utf-8", include_str!("../page/graph.js")),
    ("members.js", "text/javascript; charset=utf-8", include_str!("../page/members.js")),
    ("problems.js", "text/javascript; charset=utf-8", include_str!("../page/problems.js")),
    ("searches.js", "text/javascript; charset=utf-8", include_str!("../page/searches.js")),
    ("stale.js", "text/javascript; charset=utf-8", include_str!("../page/stale.js")),
    ("tables.js", "text/javascript; charset=utf-8", include_str!("../page/tables.js")),
    ("update.js", "text/javascript; charset=utf-8", UPDATE_SCRIPT),
    ("figures.js", "text/javascript; charset=utf-8", include_str!("../page/figures.js")),
];

/// Returns one of the page's assets.
pub(crate) fn file(name: &str) -> Option<Response> {
    let (_, content_type, body) = FILES.iter().find(|(known, ..)| *known == name)?;
    Some(([(CONTENT_TYPE, *content_type)], *body).into_response())
}

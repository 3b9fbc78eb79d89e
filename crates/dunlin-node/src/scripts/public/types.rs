//! Which file types are served, and as what. Any other type stays private, so a stray key, database or
//! `dunlin.toml` does too.

use crate::config::compat::Legacy;

pub(super) const JAVASCRIPT: &str = "text/javascript";

pub(super) fn content_type(name: &str, legacy: Legacy) -> Option<&'static str> {
    let extension = name.rsplit_once('.')?.1.to_ascii_lowercase();
    match basic_type(&extension) {
        None if !legacy.serves_only_basic_types => asset_type(&extension),
        basic => basic,
    }
}

/// The types that are served with any defaults. Adding one here would publish files that are private today.
fn basic_type(extension: &str) -> Option<&'static str> {
    Some(match extension {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css",
        "js" | "mjs" | "ts" => JAVASCRIPT,
        "json" | "webmanifest" => "application/json",
        "txt" => "text/plain; charset=utf-8",
        "xml" => "application/xml",
        "wasm" => "application/wasm",
        "avif" => "image/avif",
        "gif" => "image/gif",
        "ico" => "image/x-icon",
        "jpeg" | "jpg" => "image/jpeg",
        "png" => "image/png",
        "svg" => "image/svg+xml",
        "webp" => "image/webp",
        "m4a" => "audio/mp4",
        "mp3" => "audio/mpeg",
        "ogg" => "audio/ogg",
        "wav" => "audio/wav",
        "mp4" => "video/mp4",
        "webm" => "video/webm",
        "atlas" | "bin" | "fnt" | "glb" | "gltf" | "otf" | "ttf" | "woff" | "woff2" => {
            "application/octet-stream"
        }
        _ => return None,
    })
}

/// Media, and the formats of game engines and their editors.
fn asset_type(extension: &str) -> Option<&'static str> {
    let registered = mime_guess::from_ext(extension).first_raw();
    match extension {
        // It's registered as a video, but here it's far more likely to be TypeScript.
        "mts" => None,
        "csv" | "htm" | "pdf" | "vtt" => registered,
        "babylon" | "geojson" | "ldtk" | "ldtkl" | "map" | "tmj" | "tsj" => Some("application/json"),
        "dae" | "plist" | "tmx" => Some("application/xml"),
        "frag" | "glsl" | "mtl" | "obj" | "vert" | "wgsl" => Some("text/plain; charset=utf-8"),
        "bank" | "basis" | "data" | "dds" | "drc" | "exr" | "fbx" | "hdr" | "ktx2" | "mem" | "pck"
        | "ply" | "pvr" | "riv" | "skel" | "stl" | "unityweb" | "vox" | "vrm" => {
            Some("application/octet-stream")
        }
        _ => registered.filter(|name| {
            matches!(name.split_once('/'), Some(("audio" | "font" | "image" | "model" | "video", _)))
        }),
    }
}

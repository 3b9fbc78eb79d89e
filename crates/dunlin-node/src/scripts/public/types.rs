//! Which file types are served, and as what. Any other type stays private, so a stray key, database or
//! `dunlin.toml` does too.

use std::collections::BTreeMap;

use dunlin::ContentEncoding;

pub(super) const JAVASCRIPT: &str = "text/javascript";
const BINARY: &str = "application/octet-stream";

/// Formats that are gzip files, but have the content type of what's inside.
const GZIP_EXTENSIONS: [&str; 4] = ["svgz", "x3dbz", "x3dvz", "x3dz"];
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// The directory for files that other services look up, such as `security.txt`.
pub(super) const WELL_KNOWN: &str = ".well-known";

/// How a file is served.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::scripts) struct FileType {
    pub(super) content_type: String,
    pub(super) encoding: Option<ContentEncoding>,
}

/// The types that a directory serves.
#[derive(Clone)]
pub(super) struct Types {
    /// Those of `scripts.content_types`, by lowercase extension.
    added: BTreeMap<String, String>,
}

impl Types {
    pub(super) fn new(added: &BTreeMap<String, String>) -> Self {
        let normalize = |extension: &str| extension.trim_start_matches('.').to_ascii_lowercase();
        let added = added.iter().map(|(extension, name)| (normalize(extension), name.clone())).collect();
        Self { added }
    }

    /// Returns `None` for a file that stays private.
    pub(super) fn of(&self, url: &str) -> Option<FileType> {
        if let Some(content_type) = self.content_type(url) {
            return Some(FileType { content_type: content_type.to_owned(), encoding: None });
        }

        let (inner, encoding) = split_encoding(url)?;
        let extension = extension_of(inner);
        // We couldn't remove the types from TypeScript, nor the rooms' code from a map, and a response has
        // only one encoding.
        if matches!(&*extension, "ts" | "map") || GZIP_EXTENSIONS.contains(&&*extension) {
            return None;
        }
        let content_type = self.content_type(inner)?;
        Some(FileType { content_type: content_type.to_owned(), encoding: Some(encoding) })
    }

    fn content_type(&self, url: &str) -> Option<&str> {
        let extension = extension_of(url);
        if let Some(added) = self.added.get(&extension) {
            return Some(added);
        }

        basic_type(&extension)
            .or_else(|| asset_type(&extension))
            .or_else(|| export_type(&extension))
            .or_else(|| well_known_type(url))
    }
}

/// Returns a file's name or URL without `.br` or `.gz`.
pub(super) fn split_encoding(name: &str) -> Option<(&str, ContentEncoding)> {
    let brotli = name.strip_suffix(".br").map(|inner| (inner, ContentEncoding::Brotli));
    brotli.or_else(|| Some((name.strip_suffix(".gz")?, ContentEncoding::Gzip)))
}

/// Returns the encoding of a format that is stored compressed, such as `.svgz`. The bytes decide, because
/// some programs save plain SVG under that extension.
pub(super) fn inherent_encoding(url: &str, content_type: &str, body: &[u8]) -> Option<ContentEncoding> {
    let is_gzip = GZIP_EXTENSIONS.contains(&&*extension_of(url)) && body.starts_with(&GZIP_MAGIC);
    // With a type such as `application/gzip` in the settings, the client wants the file itself.
    let is_inner_type = content_type.starts_with("image/") || content_type.starts_with("model/");
    if is_gzip && is_inner_type { Some(ContentEncoding::Gzip) } else { None }
}

/// Returns the last name's extension in lowercase, which may be empty.
pub(super) fn extension_of(url: &str) -> String {
    let name = url.rsplit('/').next().unwrap_or(url);
    name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase()).unwrap_or_default()
}

/// What the exports of Unity, Defold, GameMaker, Cocos and LÖVE contain beside the other types.
fn export_type(extension: &str) -> Option<&'static str> {
    match extension {
        "arcd" | "arci" | "astc" | "bundle" | "cconb" | "dmanifest" | "hash" | "love" | "pkm"
        | "projectc" | "unity3d" | "unx" => Some(BINARY),
        // Defold splits its archive into numbered pieces.
        _ => {
            let stem = extension.trim_end_matches(|c: char| c.is_ascii_digit());
            if matches!(stem, "arcd" | "arci" | "dmanifest" | "projectc") { Some(BINARY) } else { None }
        }
    }
}

/// Many of those files have no extension.
fn well_known_type(url: &str) -> Option<&'static str> {
    let name = url.strip_prefix('/')?.strip_prefix(WELL_KNOWN)?.strip_prefix('/')?;
    let is_json = matches!(name, "apple-app-site-association" | "openid-configuration" | "webauthn");
    let content_type = if is_json { "application/json" } else { "text/plain; charset=utf-8" };
    if extension_of(url).is_empty() { Some(content_type) } else { None }
}

/// What ordinary web pages consist of.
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
        "atlas" | "bin" | "fnt" | "glb" | "gltf" | "otf" | "ttf" | "woff" | "woff2" => BINARY,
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
        | "ply" | "pvr" | "riv" | "skel" | "stl" | "unityweb" | "vox" | "vrm" => Some(BINARY),
        _ => registered.filter(|name| {
            matches!(name.split_once('/'), Some(("audio" | "font" | "image" | "model" | "video", _)))
        }),
    }
}

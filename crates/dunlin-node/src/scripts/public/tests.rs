//! Which files become public, and with what content.

use std::os::unix::fs::symlink;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::config::Severity;

fn directory(files: &[(&str, &str)]) -> TempDir {
    let root = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    root
}

fn settings(root: &Path) -> Config {
    let mut config = Config::default();
    config.scripts.public = Some(root.to_owned());
    config
}

fn load(config: &Config) -> Public {
    let room_files = ["/app/rooms/duel.ts".into(), "/app/node_modules/zod/index.js".into()];
    Public::load(config, &room_files, &mut Vec::new()).unwrap()
}

fn severities(config: &Config) -> Vec<Severity> {
    let mut problems = Vec::new();
    Public::load(config, &[], &mut problems);
    problems.into_iter().map(|problem| problem.severity).collect()
}

#[test]
fn hidden_files_unknown_types_and_links_to_the_outside_are_not_served() {
    let names = ["art/a b.PNG", ".env", ".git/a.json", "jwt.secret", "api.d.ts", "node_modules/a.js"];
    let (root, outside) = (directory(&names.map(|name| (name, ""))), directory(&[("rooms.js", "")]));
    symlink(outside.path(), root.path().join("server")).unwrap();
    symlink(outside.path().join("rooms.js"), root.path().join("rooms.js")).unwrap();
    let public = load(&settings(root.path()));
    assert_eq!(public.files.keys().collect::<Vec<_>>(), ["/art/a%20b.PNG"]);
    assert!(public.warning().unwrap().starts_with("skipped 3 "));
}

#[test]
fn a_script_has_no_types_and_a_version_that_follows_all_files() {
    let read = |style: &str| {
        let script = "export const version: string = 'DUNLIN_PAGE_VERSION';";
        load(&settings(directory(&[("game.ts", script), ("game.css", style)]).path()))
    };
    let public = read("a {}");
    let script = str::from_utf8(&public.files["/game.ts"].1).unwrap();
    assert!(script.contains(&public.version) && !script.contains("string"), "{script}");
    assert_eq!(public.version, read("a {}").version);
    assert_ne!(public.version, read("b {}").version);
}

#[test]
fn assets_are_public_but_project_files_and_links_to_hidden_files_are_not() {
    let assets = ["a.data", "a.flac", "a.glsl", "a.js.map", "a.pck", "a.tmj"];
    let others =
        ["package.json", "dunlin.toml", "a.key", "a.pem", "a.mts", "a.sql", ".env", "..data/volume.png"];
    let files: Vec<_> = assets.into_iter().chain(others).map(|name| (name, "")).collect();
    let root = directory(&files);
    symlink(".env", root.path().join("env.txt")).unwrap();
    symlink("..data/volume.png", root.path().join("volume.png")).unwrap();

    let expected: Vec<_> = assets.into_iter().chain(["volume.png"]).map(url_of).collect();
    assert_eq!(load(&settings(root.path())).files.into_keys().collect::<Vec<_>>(), expected);
}

#[test]
fn a_source_map_keeps_the_text_of_the_page_but_not_of_the_rooms() {
    let sources = ["../page/index.js", "../../rooms/duel.ts", "webpack://game/./rooms/duel.ts?1f"];
    let map = json!({ "sources": sources, "sourcesContent": ["page", "secret", "secret"] });
    let index = format!(")]}}'\n{}", json!({ "sections": [{ "map": map }] }));
    let root = directory(&[("a.js.map", &map.to_string()), ("b.js.map", &index), ("level.map", "{ # }")]);

    let public = load(&settings(root.path()));
    let served = |url: &str| serde_json::from_slice::<Value>(&public.files[url].1).unwrap();
    assert_eq!(served("/a.js.map")["sourcesContent"], json!(["page", null, null]));
    assert_eq!(served("/b.js.map")["sections"][0]["map"], served("/a.js.map"));
    assert_eq!(public.files["/level.map"].1, "{ # }");
}

#[test]
fn a_source_map_keeps_no_text_if_the_rooms_may_be_bundled() {
    let map = json!({ "sources": ["../page.ts", "../rules.ts"], "sourcesContent": ["page", "secret"] });
    let root = directory(&[("a.js.map", &map.to_string())]);

    for bundle in ["/app/dist/server.js", "/app/dist/server.mjs", "/app/dist/server.cjs"] {
        let public = Public::load(&settings(root.path()), &[bundle.into()], &mut Vec::new()).unwrap();
        let served: Value = serde_json::from_slice(&public.files["/a.js.map"].1).unwrap();
        assert_eq!(served, json!({ "sources": map["sources"], "sourcesContent": [null, null] }), "{bundle}");
    }
}

#[test]
fn inline_source_maps_are_removed_and_reported() {
    let plain = "sourceMappingURL=data:application/json;base64,eyJ+/w==";
    let with_charset = "sourceMappingURL=data:application/json;charset=utf-8;base64,e30=";
    let script = format!("eval('a()//# {with_charset}');b()\n//# {plain}\n");
    let page = format!("<script>a()//# {plain}</script>");
    let generator = "css += `/*# sourceMappingURL=data:application/json;base64,` + map";
    let root = directory(&[("a.js", &script), ("index.html", &page), ("generator.js", generator)]);

    let mut config = settings(root.path());
    config.scripts.fallback = Some("index.html".to_owned());
    let public = load(&config);
    assert_eq!(public.files["/a.js"].1, "eval('a()//# ');b()\n//# \n");
    assert_eq!(public.files["/generator.js"].1, generator);
    assert_eq!(public.fallback.unwrap(), "<script>a()//# </script>");
    assert!(severities(&config).is_empty(), "without rooms, there is nothing to hide");

    let mut problems = Vec::new();
    Public::load(&config, &["/app/rooms.ts".into()], &mut problems).unwrap();
    assert!(problems[0].message.starts_with("omits the inline source maps in 2 of"), "{problems:?}");
}

#[test]
fn the_fallback_must_be_a_public_html_file() {
    let root =
        directory(&[("dist/a b.html", "app"), ("dist/a.js", ""), ("dist/.a.html", ""), ("a.html", "")]);
    let mut config = settings(&root.path().join("dist"));
    for name in ["missing.html", "a.js", ".a.html", "../a.html"] {
        config.scripts.fallback = Some(name.to_owned());
        assert_eq!(severities(&config), [Severity::Error], "{name}");
    }

    config.scripts.fallback = Some("a b.html".to_owned());
    assert_eq!(load(&config).fallback.unwrap(), "app");
}

#[test]
fn only_development_and_checks_pass_before_the_page_is_built() {
    let root = directory(&[]);
    let mut config = settings(&root.path().join("dist"));
    config.scripts.fallback = Some("index.html".to_owned());
    assert_eq!(severities(&config), [Severity::Error]);
    assert_eq!(severities(&config.with_optional_page()), [Severity::Warning]);
}

#[test]
fn an_engines_export_is_public() {
    let plain = [".well-known/acme-challenge/token", ".well-known/security.txt", "aa/a.bundle", "game.arcd0"];
    let compressed = ["Build/game.data.gz", "Build/game.framework.js.br", "Build/game.wasm.gz"];
    let private = [
        "a.js.map.gz",
        "a.sql.gz",
        "a.ts.br",
        "package.json.gz",
        "a/.well-known/a.txt",
        ".well-known/.env",
        ".well-known/a.key",
        "LICENSE",
    ];
    let files: Vec<_> = plain.into_iter().chain(compressed).chain(private).map(|name| (name, "")).collect();
    let root = directory(&files);

    let public = load(&settings(root.path()));
    let served: Vec<_> = public.files.into_keys().chain(public.compressed.into_keys()).collect();
    assert_eq!(served, plain.into_iter().chain(compressed).map(url_of).collect::<Vec<_>>());
}

#[test]
fn a_format_that_is_stored_in_gzip_is_served_with_that_encoding() {
    let root = directory(&[("plain.svgz", "<svg/>")]);
    for name in ["a.svgz", "b.SVGZ", "c.x3dz", "d.unityweb", "twice.svgz.gz"] {
        fs::write(root.path().join(name), b"\x1f\x8b\x08").unwrap();
    }

    let mut config = settings(root.path());
    let public = load(&config);
    assert_eq!(public.compressed.keys().collect::<Vec<_>>(), ["/a.svgz", "/b.SVGZ", "/c.x3dz"]);
    assert_eq!(public.compressed["/a.svgz"].content_type, "image/svg+xml");
    assert_eq!(public.compressed["/a.svgz"].encoding, ContentEncoding::Gzip);
    // Unity's loader decompresses its own files.
    assert_eq!(public.files.keys().collect::<Vec<_>>(), ["/d.unityweb", "/plain.svgz"]);

    for (content_type, is_encoded) in [("image/svg+xml", true), ("application/gzip", false)] {
        config.scripts.content_types = [("svgz".to_owned(), content_type.to_owned())].into();
        assert_eq!(load(&config).compressed.contains_key("/a.svgz"), is_encoded, "{content_type}");
    }
}

#[test]
fn a_compressed_copy_is_dropped_if_the_node_changes_the_original() {
    let scripts = [
        ("version", "DUNLIN_PAGE_VERSION"),
        ("map", "//# sourceMappingURL=data:application/json;base64,e30="),
        ("plain", ""),
    ];
    let root = directory(&[]);
    for (name, text) in scripts {
        fs::write(root.path().join(format!("{name}.js")), text).unwrap();
        fs::write(root.path().join(format!("{name}.js.br")), "").unwrap();
    }
    assert_eq!(load(&settings(root.path())).compressed.into_keys().collect::<Vec<_>>(), ["/plain.js.br"]);
}

#[test]
fn the_warning_names_each_skipped_type_until_the_settings_list_it() {
    let root = directory(&[("a.ron", ""), ("b.ron", ""), ("c.META.gz", ""), ("level", "")]);
    let mut config = settings(root.path());
    let warning = load(&config).warning().unwrap().replace(&*root.path().to_string_lossy(), "");
    assert!(warning.starts_with("skipped 4 of its files, such as /a.ron, /c.META.gz, /level: "), "{warning}");

    config.scripts.content_types =
        [".ron", "meta", ""].map(|name| (name.to_owned(), "text/plain".to_owned())).into();
    assert_eq!(load(&config).warning(), None);

    config.scripts.content_types.insert("ron".to_owned(), "text/plain\r\nA: b".to_owned());
    assert_eq!(severities(&config), [Severity::Error]);
}

#[test]
fn the_size_limit_is_a_setting() {
    let root = directory(&[("a.pck", "12"), ("a.wasm.gz", "3")]);
    let mut config = settings(root.path());
    for (size, expected) in [(3, &[][..]), (2, &[Severity::Error])] {
        config.scripts.public_size_max = Some(dunlin_api::values::Size(size));
        assert_eq!(severities(&config), expected);
    }
}

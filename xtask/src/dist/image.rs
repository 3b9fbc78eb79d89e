//! An OCI image of the static binary, written without a container engine.
//!
//! The file is a tar archive of an image layout, which `podman load` and `skopeo copy oci-archive:FILE` read.
//! The image takes its settings from `packaging/Dockerfile`, and has the same files as an image built with
//! that. It adds a volume and the license texts of the linked crates.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Map, Value, json};

use super::archive::{Archive, compress};
use super::{LICENSES, licenses, read, sha256};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// The user ID of the image's process, as in the Dockerfile.
const USER: u64 = 65_532;

/// The settings that let the image start without a mounted file.
const DEFAULT_CONFIG: &str = include_str!("../../../packaging/image.toml");

/// Writes the image. `folder` contains the archive's files, and `root` is the workspace.
pub(super) fn write(path: &Path, folder: &Path, root: &Path, arch: &str, time: u64) -> Result<()> {
    let dockerfile = read(&root.join("packaging/Dockerfile"))?;
    super::write(path, &layout(&layer(folder, time)?, &settings(&dockerfile)?, arch, time)?)
}

/// The image's files, as a tar archive.
fn layer(folder: &Path, time: u64) -> Result<Vec<u8>> {
    let mut layer = Archive::new(time);

    let binary = folder.join("dunlin");
    let binary = std::fs::read(&binary).with_context(|| format!("cannot read {}", binary.display()))?;
    layer.add_file("dunlin", 0o755, &binary)?;

    layer.add_dir("etc", 0o755, 0)?;
    layer.add_dir("etc/dunlin", 0o755, 0)?;
    layer.add_file("etc/dunlin/dunlin.toml", 0o644, DEFAULT_CONFIG.as_bytes())?;

    for dir in ["usr", "usr/share", "usr/share/doc", "usr/share/doc/dunlin"] {
        layer.add_dir(dir, 0o755, 0)?;
    }
    for name in LICENSES.map(|(_, name)| name).into_iter().chain([licenses::FILE]) {
        let text = read(&folder.join(name))?;
        layer.add_file(&format!("usr/share/doc/dunlin/{name}"), 0o644, text.as_bytes())?;
    }

    layer.add_dir("var", 0o755, 0)?;
    layer.add_dir("var/lib", 0o755, 0)?;
    layer.add_dir("var/lib/dunlin", 0o700, USER)?;
    layer.finish()
}

/// The layout of an image with one layer.
fn layout(layer: &[u8], settings: &Map<String, Value>, arch: &str, time: u64) -> Result<Vec<u8>> {
    let mut archive = Archive::new(time);
    archive.add_file("oci-layout", 0o644, br#"{"imageLayoutVersion":"1.0.0"}"#)?;
    archive.add_dir("blobs", 0o755, 0)?;
    archive.add_dir("blobs/sha256", 0o755, 0)?;

    let mut add = |kind: &str, content: &[u8]| -> Result<Value> {
        let hash = sha256(content);
        archive.add_file(&format!("blobs/sha256/{hash}"), 0o644, content)?;
        Ok(json!({ "mediaType": kind, "digest": format!("sha256:{hash}"), "size": content.len() }))
    };

    let config = json!({
        "architecture": arch,
        "os": "linux",
        "config": settings,
        "rootfs": { "type": "layers", "diff_ids": [format!("sha256:{}", sha256(layer))] },
    });
    let config = add(CONFIG, &serde_json::to_vec(&config)?)?;
    let layer = add(LAYER, &compress(layer)?)?;

    let manifest = json!({ "schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": [layer] });
    let mut manifest = add(MANIFEST, &serde_json::to_vec(&manifest)?)?;
    manifest["platform"] = json!({ "architecture": arch, "os": "linux" });
    manifest["annotations"] = json!({ "org.opencontainers.image.ref.name": env!("CARGO_PKG_VERSION") });

    let index = json!({ "schemaVersion": 2, "manifests": [manifest] });
    archive.add_file("index.json", 0o644, &serde_json::to_vec(&index)?)?;
    archive.finish()
}

/// The settings of the last stage of a Dockerfile. Each instruction has to be one line, with lists as JSON.
fn settings(dockerfile: &str) -> Result<Map<String, Value>> {
    let (_, stage) = dockerfile.rsplit_once("\nFROM ").context("the Dockerfile has no stage")?;
    let mut settings = Map::new();
    // Railway won't build a Dockerfile with `VOLUME`, but users of the released image rely on it.
    settings.insert("Volumes".to_owned(), json!({ "/var/lib/dunlin": {} }));

    for line in stage.lines() {
        let Some((instruction, value)) = line.split_once(' ') else { continue };
        let list = || serde_json::from_str::<Vec<String>>(value).with_context(|| format!("not JSON: {line}"));
        match instruction {
            "USER" => drop(settings.insert("User".to_owned(), value.into())),
            "ENTRYPOINT" => drop(settings.insert("Entrypoint".to_owned(), list()?.into())),
            "CMD" => drop(settings.insert("Cmd".to_owned(), list()?.into())),
            "EXPOSE" => {
                let ports = value.split(' ').map(|port| (format!("{port}/tcp"), json!({})));
                settings.insert("ExposedPorts".to_owned(), ports.collect::<Map<_, _>>().into());
            }
            "LABEL" => {
                let (name, label) = value.split_once('=').with_context(|| format!("not a label: {line}"))?;
                let labels = settings.entry("Labels").or_insert_with(|| json!({}));
                labels[name] = serde_json::from_str(label).with_context(|| format!("not JSON: {line}"))?;
            }
            // An extension of Docker, which other programs ignore.
            "HEALTHCHECK" => {
                let command = value.strip_prefix("CMD ").with_context(|| format!("not a command: {line}"))?;
                let command: Vec<String> = serde_json::from_str(command)?;
                let test: Vec<String> = std::iter::once("CMD".to_owned()).chain(command).collect();
                settings.insert("Healthcheck".to_owned(), json!({ "Test": test }));
            }
            // `COPY`: the files are those of `layer`.
            _ => {}
        }
    }

    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_are_those_of_the_dockerfile() {
        let settings = settings(include_str!("../../../packaging/Dockerfile")).unwrap();
        assert_eq!(settings["User"], format!("{USER}:{USER}"));
        assert_eq!(settings["Entrypoint"], json!(["/dunlin"]));
        assert_eq!(settings["Cmd"], json!(["serve", "--config", "/etc/dunlin/dunlin.toml"]));
        assert_eq!(settings["ExposedPorts"], json!({ "3250/tcp": {}, "7001/tcp": {}, "7070/tcp": {} }));
        assert_eq!(settings["Volumes"], json!({ "/var/lib/dunlin": {} }));
        let health = ["CMD", "/dunlin", "health", "--config", "/etc/dunlin/dunlin.toml"];
        assert_eq!(settings["Healthcheck"]["Test"], json!(health));
        assert_eq!(settings["Labels"]["org.opencontainers.image.title"], "dunlin");
    }

    #[test]
    fn no_dockerfile_has_a_volume_or_a_mount_which_railway_rejects() {
        let template = include_str!("../../../crates/dunlin-cli/templates/common/Dockerfile");
        for line in include_str!("../../../packaging/Dockerfile").lines().chain(template.lines()) {
            assert!(!line.starts_with("VOLUME") && !line.contains("--mount"), "{line}");
        }
    }

    #[test]
    fn both_builds_ship_the_file_that_the_default_command_reads() {
        let dockerfile = include_str!("../../../packaging/Dockerfile");
        let settings = settings(dockerfile).unwrap();
        let path = settings["Cmd"][2].as_str().unwrap();
        assert!(dockerfile.contains(&format!("packaging/image.toml /image{path} ")));
        assert_eq!(file_in_layer(path), DEFAULT_CONFIG);
    }

    #[test]
    fn both_builds_ship_the_licenses_of_the_archive() {
        let dockerfile = include_str!("../../../packaging/Dockerfile");
        for (source, name) in LICENSES {
            let path = format!("/usr/share/doc/dunlin/{name}");
            assert!(dockerfile.contains(&format!(" {source} /image{path} ")), "{name}");
            assert_eq!(file_in_layer(&path), name);
        }
    }

    #[test]
    fn the_released_image_ships_the_licenses_of_linked_crates() {
        assert_eq!(file_in_layer("/usr/share/doc/dunlin/LICENSE-CRATES"), "LICENSE-CRATES");
    }

    /// Builds the layer from an archive whose files each contain their own name.
    fn file_in_layer(path: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        for name in LICENSES.map(|(_, name)| name).into_iter().chain([licenses::FILE, "dunlin"]) {
            std::fs::write(folder.path().join(name), name).unwrap();
        }
        let layer = layer(folder.path(), 0).unwrap();
        let mut archive = tar::Archive::new(&*layer);
        let mut entries = archive.entries().unwrap().map(Result::unwrap);
        let file = entries.find(|entry| Path::new("/").join(entry.path().unwrap()) == Path::new(path));
        std::io::read_to_string(file.unwrap()).unwrap()
    }

    #[test]
    fn blobs_are_named_by_their_hashes_and_the_index_leads_to_them() {
        let image = layout(b"layer", &Map::new(), "amd64", 0).unwrap();
        let mut files = std::collections::BTreeMap::new();
        for entry in tar::Archive::new(&*image).entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            std::io::Read::read_to_end(&mut entry, &mut content).unwrap();
            files.insert(entry.path().unwrap().to_string_lossy().into_owned(), content);
        }
        let blob = |of: &Value| {
            let hash = of["digest"].as_str().unwrap().strip_prefix("sha256:").unwrap();
            let content = &files[&format!("blobs/sha256/{hash}")];
            assert_eq!(
                (sha256(content), content.len() as u64),
                (hash.to_owned(), of["size"].as_u64().unwrap())
            );
            content
        };
        let index: Value = serde_json::from_slice(&files["index.json"]).unwrap();
        let manifest: Value = serde_json::from_slice(blob(&index["manifests"][0])).unwrap();
        let config: Value = serde_json::from_slice(blob(&manifest["config"])).unwrap();
        blob(&manifest["layers"][0]);
        assert_eq!(config["rootfs"]["diff_ids"], json!([format!("sha256:{}", sha256(b"layer"))]));
    }
}

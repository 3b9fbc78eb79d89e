//! Checks that corrupt, swapped or wrongly formatted secret files never leak into the output.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustix::process::{Pid, Signal, kill_process};

/// The shortest match between output and secret that is not a coincidence.
const WINDOW: usize = 9;

/// The secret part of a file: the body of a PEM section, or the whole file.
fn secret(text: &str) -> Vec<u8> {
    let body = text.split("-----").nth(2).unwrap_or(text);
    body.split_whitespace().collect::<String>().into_bytes()
}

/// Asserts that an output contains no part of a secret: as text, numbers, hexadecimal digits or base64.
pub(crate) fn assert_silent(output: &str, secrets: &[Vec<u8>], case: &str) {
    for window in secrets.iter().flat_map(|secret| secret.windows(WINDOW)) {
        let numbers: Vec<String> = window.iter().map(ToString::to_string).collect();
        let hex: String = window.iter().map(|byte| format!("{byte:02x}")).collect();
        let forms = [
            String::from_utf8_lossy(window).into_owned(),
            numbers.join(", "),
            numbers.join(","),
            hex.to_uppercase(),
            hex,
            STANDARD.encode(window),
        ];
        assert!(!forms.iter().any(|form| output.contains(form)), "{case}: {output}");
    }
}

/// Returns copies of a PEM file, mangled as editors and scripts might do.
fn damaged(pem: &str) -> Vec<(&'static str, Vec<u8>)> {
    let half = pem.chars().take(pem.len() / 2).collect::<String>();
    vec![
        ("line ends as two characters", pem.replace('\n', "\\n").into_bytes()),
        ("no line ends", pem.replace('\n', "").into_bytes()),
        ("cut", half.into_bytes()),
        ("a byte-order mark", format!("\u{feff}{pem}").into_bytes()),
        ("base64 of the file", STANDARD.encode(pem).into_bytes()),
        ("the label of a certificate", pem.replace("PRIVATE KEY", "CERTIFICATE").into_bytes()),
        ("the label of an encrypted key", pem.replace("PRIVATE KEY", "ENCRYPTED PRIVATE KEY").into_bytes()),
        ("a damaged begin", pem.replacen("KEY-----\n", "KEY---", 1).into_bytes()),
        ("DER", STANDARD.decode(secret(pem)).unwrap_or_default()),
        ("nothing but the body", secret(pem)),
    ]
}

struct Files(tempfile::TempDir);

impl Files {
    fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        let made = dunlin(&["certs", files.0.path().to_str().unwrap()]);
        assert_eq!(made.0, Some(0), "{}", made.1);
        fs::write(files.path("token"), "0123456789-abcdefghijk").unwrap();
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    /// Returns node settings that use every kind of file, with overrides from `changed`.
    fn settings(&self, changed: &[(&str, &Path)]) -> Vec<String> {
        let files = [
            ("clients.tls.certificate", "gate.pem"),
            ("clients.tls.key", "gate.key"),
            ("clients.jwt.keys", "gate.pem"),
            ("admin.tls.certificate", "node.pem"),
            ("admin.tls.key", "node.key"),
            ("admin.token_file", "token"),
            ("cluster.tls.authority", "ca.pem"),
            ("cluster.tls.certificate", "node.pem"),
            ("cluster.tls.key", "node.key"),
            ("cluster.voter.dir", "voter"),
        ];
        let mut settings = vec![
            "admin.listen=127.0.0.1:0".to_owned(),
            "clients.listen=127.0.0.1:0".to_owned(),
            "cluster.listen=127.0.0.1:0".to_owned(),
            "cluster.voters.1=https://127.0.0.1:7001".to_owned(),
            "cluster.voter.id=1".to_owned(),
        ];
        settings.extend(files.iter().map(|(key, name)| format!("{key}={}", self.path(name).display())));
        settings.extend(changed.iter().map(|(key, path)| format!("{key}={}", path.display())));
        // Without the `jwt` feature, these settings are always rejected.
        settings.retain(|setting| cfg!(feature = "jwt") || !setting.starts_with("clients.jwt"));
        settings.into_iter().flat_map(|setting| ["--set".to_owned(), setting]).collect()
    }
}

/// Runs the command. Returns its exit code and its whole output.
pub(crate) fn dunlin(args: &[impl AsRef<std::ffi::OsStr>]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_dunlin"))
        .args(args)
        .env_clear()
        .env("RUST_LOG", "trace")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
#[ignore = "real time: runs alone"]
fn check_and_start_reject_the_same_files_without_showing_them() {
    let files = Files::new();
    let damaged_path = files.path("damaged");
    for (key, name) in [
        ("clients.tls.key", "gate.key"),
        ("clients.tls.certificate", "gate.key"),
        ("clients.jwt.keys", "gate.key"),
        ("admin.tls.key", "node.key"),
        ("admin.token_file", "node.key"),
        ("cluster.tls.key", "node.key"),
        ("cluster.tls.authority", "ca.key"),
    ] {
        if key.starts_with("clients.jwt") && !cfg!(feature = "jwt") {
            continue;
        }
        let text = files.text(name);
        let secrets = [secret(&text), STANDARD.decode(secret(&text)).unwrap()];
        for (form, content) in damaged(&text) {
            let case = format!("{key} with {form}");
            fs::write(&damaged_path, content).unwrap();
            let settings = files.settings(&[(key, &damaged_path)]);
            let (checked, output) = dunlin(&[vec!["check-config".to_owned()], settings.clone()].concat());
            assert_silent(&output, &secrets, &case);
            if checked == Some(0) {
                continue;
            }
            assert!(checked == Some(2) && output.contains(&format!("--set {key}")), "{case}: {output}");
            let (started, output) = dunlin(&[vec!["serve".to_owned()], settings].concat());
            assert_silent(&output, &secrets, &case);
            assert_eq!(started, Some(2), "{case}: {output}");
        }
        let as_path = files.settings(&[(key, Path::new(&text))]);
        let (checked, output) = dunlin(&[vec!["check-config".to_owned()], as_path].concat());
        assert_silent(&output, &secrets, &format!("{key} with the text of a key"));
        assert_eq!(checked, Some(2), "{key}: {output}");
    }
}

#[test]
fn commands_do_not_show_their_keys_and_passwords() {
    let files = Files::new();
    let text = files.text("node.key");
    let secrets = [secret(&text), STANDARD.decode(secret(&text)).unwrap(), b"correct horse battery".to_vec()];
    let path = |name: &str| files.path(name).to_str().unwrap().to_owned();
    for (form, content) in damaged(&text) {
        fs::write(files.path("damaged"), content).unwrap();
        let members = "members --timeout 100ms --at https://127.0.0.1:1".split(' ').map(str::to_owned);
        let flags = ["--tls-authority", &path("ca.pem"), "--tls-certificate", &path("node.pem"), "--tls-key"];
        let args: Vec<String> = members.chain(flags.map(str::to_owned)).chain([path("damaged")]).collect();
        assert_silent(&dunlin(&args).1, &secrets, &format!("--tls-key with {form}"));
        assert_silent(&dunlin(&["token", "ann", "--key", &path("damaged")]).1, &secrets, form);
        assert_silent(&dunlin(&["check-config", "-c", &path("damaged")]).1, &secrets, form);
    }
    fs::write(files.path("password"), "correct horse battery\nsecond line").unwrap();
    let etcd = [
        "cluster.listen=127.0.0.1:0".to_owned(),
        "cluster.etcd.members=http://127.0.0.1:1".to_owned(),
        "cluster.etcd.user=game".to_owned(),
        format!("cluster.etcd.password_file={}", path("password")),
    ];
    let settings = etcd.iter().flat_map(|setting| ["--set", setting]);
    let (_, output) = dunlin(&["check-config", "--show"].into_iter().chain(settings).collect::<Vec<_>>());
    assert_silent(&output, &secrets, "the password of etcd");
}

#[test]
fn a_reload_with_damaged_files_changes_nothing_and_does_not_show_them() {
    let files = Files::new();
    let text = files.text("node.key");
    let secrets = [secret(&text), STANDARD.decode(secret(&text)).unwrap()];
    let own_key = files.path("own.key");
    fs::write(&own_key, &text).unwrap();
    let keys = [("admin.tls.key", &*own_key), ("cluster.tls.key", &*own_key)];
    let mut node = Command::new(env!("CARGO_BIN_EXE_dunlin"))
        .arg("serve")
        .args(files.settings(&keys))
        .env_clear()
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let pid = Pid::from_child(&node);
    let mut lines = BufReader::new(node.stderr.take().unwrap()).lines().map(Result::unwrap);
    let mut log = String::new();
    let mut read_until = |words: &[&str]| {
        let line = lines
            .by_ref()
            .inspect(|line| log.push_str(line))
            .find(|line| words.iter().any(|words| line.contains(words)));
        assert!(line.is_some(), "no line with {words:?}: {log}");
        line.unwrap()
    };
    read_until(&["serving"]);
    // Each call site logs at most ten lines per second.
    for (form, content) in damaged(&text).into_iter().take(9) {
        fs::write(&own_key, content).unwrap();
        kill_process(pid, Signal::HUP).unwrap();
        let output = read_until(&["cannot reload the settings", "reloaded the settings"]);
        assert!(!output.contains("cannot") || output.contains("`cluster.tls`"), "{form}: {output}");
    }
    kill_process(pid, Signal::TERM).unwrap();
    assert!(node.wait().unwrap().success());
    for line in lines {
        log.push_str(&line);
    }
    assert_silent(&log, &secrets, "reload");
}

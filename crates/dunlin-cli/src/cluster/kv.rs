//! `dunlin kv`: reads, sets, deletes and watches registry keys.

use std::io::{self, Read, Write, stdin};
use std::process::ExitCode;

use anyhow::{Context, Result};
use dunlin_node::cli::OutputClosed;
use dunlin_registry::limits::VALUE_LEN_MAX;
use dunlin_registry::store::{Event, EventKind, KeyRange, KeyValue};
use dunlin_registry::{Consistency, Registry, RegistryExt as _};
use serde_json::{Value, json};

use super::args::{Keys, KvArgs, KvCommand};
use super::{NOT_FOUND, print_line};

pub(super) async fn run(registry: &impl Registry, args: &KvArgs, out: &mut impl Write) -> Result<ExitCode> {
    let is_json = args.at.json;

    match &args.command {
        KvCommand::Put { key, value } => {
            let value =
                value_of(value, stdin().lock()).context("cannot read the value from standard input")?;
            let revision = registry.put(key.clone(), value, 0).await.context("cannot set the key")?;
            if is_json {
                print_line(out, format_args!("{}", json!({ "revision": revision })))?;
            }
        }
        KvCommand::Get { keys, stale } => return get(registry, keys, *stale, is_json, out).await,
        KvCommand::Del { keys } => {
            let count = registry.delete(range(keys)).await.context("cannot delete the keys")?;
            match is_json {
                true => print_line(out, format_args!("{}", json!({ "deleted": count })))?,
                false => print_line(out, format_args!("{count}"))?,
            }
        }
        KvCommand::Watch { keys, from } => watch(registry, keys, *from, is_json, out).await?,
    }

    Ok(ExitCode::SUCCESS)
}

/// Returns an argument's value. `-` reads all of standard input, including any trailing newline.
fn value_of(argument: &str, input: impl Read) -> io::Result<Vec<u8>> {
    if argument != "-" {
        return Ok(argument.as_bytes().to_vec());
    }
    let mut value = Vec::new();
    // Read one byte more than the registry accepts, so that it rejects an oversized value.
    input.take(u64::try_from(VALUE_LEN_MAX).unwrap_or(u64::MAX).saturating_add(1)).read_to_end(&mut value)?;
    Ok(value)
}

async fn get(
    registry: &impl Registry,
    keys: &Keys,
    is_stale: bool,
    is_json: bool,
    out: &mut impl Write,
) -> Result<ExitCode> {
    let consistency = if is_stale { Consistency::Stale } else { Consistency::Linearizable };
    let mut rest = range(keys);
    let mut is_any = false;

    loop {
        let (response, _) =
            registry.range(rest.clone(), 0, consistency).await.context("cannot read the keys")?;
        is_any |= !response.entries.is_empty();

        for entry in &response.entries {
            match (is_json, keys.prefix) {
                (true, _) => print_line(out, format_args!("{}", entry_json(entry)))?,
                (false, true) => {
                    print_line(out, format_args!("{}\t{}", text(&entry.key), text(&entry.value)))?;
                }
                (false, false) => print_line(out, format_args!("{}", text(&entry.value)))?,
            }
        }

        match response.entries.last() {
            // The smallest key after the last one.
            Some(last) if response.has_more => rest.start = [&last.key[..], &[0]].concat().into(),
            _ => break,
        }
    }

    Ok(if is_any || keys.prefix { ExitCode::SUCCESS } else { ExitCode::from(NOT_FOUND) })
}

async fn watch(
    registry: &impl Registry,
    keys: &Keys,
    from: u64,
    is_json: bool,
    out: &mut impl Write,
) -> Result<()> {
    let mut watch = registry.watch(range(keys), from).await.context("cannot watch the keys")?;

    loop {
        let Event { kind, entry } = watch.next().await.context("the watch has ended")?;
        let is_put = kind == EventKind::Put;
        let key = text(&entry.key);
        let value = text(&entry.value);

        match (is_json, is_put) {
            (true, _) => {
                let kind = if is_put { "put" } else { "delete" };
                print_line(out, format_args!("{}", json!({ "event": kind, "entry": entry_json(&entry) })))?;
            }
            (false, true) => print_line(out, format_args!("put\t{key}\t{value}"))?,
            (false, false) => print_line(out, format_args!("delete\t{key}"))?,
        }
        out.flush().context(OutputClosed)?;
    }
}

fn range(keys: &Keys) -> KeyRange {
    if keys.prefix { KeyRange::prefix(keys.key.clone()) } else { KeyRange::key(keys.key.clone()) }
}

fn entry_json(entry: &KeyValue) -> Value {
    json!({
        "key": text(&entry.key),
        "value": text(&entry.value),
        "create_revision": entry.create_revision,
        "mod_revision": entry.mod_revision,
        "version": entry.version,
        "lease": entry.lease,
    })
}

/// Converts bytes to text. Invalid UTF-8 is replaced.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use dunlin_registry::MemoryRegistry;

    use super::*;
    use crate::cli::{Cli, Command, Tool};

    async fn ask(registry: &MemoryRegistry, line: &str) -> (ExitCode, String) {
        let Command::Tool(Tool::Kv(args)) = Cli::try_parse_from(line.split(' ')).unwrap().command else {
            panic!()
        };
        let mut out = Vec::new();
        let code = run(registry, &args, &mut out).await.unwrap();
        (code, String::from_utf8(out).unwrap())
    }

    #[tokio::test]
    async fn keys_can_be_set_read_and_deleted_by_name_and_by_prefix() {
        let registry = MemoryRegistry::new();
        assert_eq!(ask(&registry, "dunlin kv put rooms/a one").await.1, "");
        assert_eq!(ask(&registry, "dunlin kv put rooms/b two --json").await.1, "{\"revision\":2}\n");
        assert_eq!(ask(&registry, "dunlin kv get rooms/a").await, (ExitCode::SUCCESS, "one\n".to_owned()));
        let all = "rooms/a\tone\nrooms/b\ttwo\n";
        assert_eq!(ask(&registry, "dunlin kv get rooms/ --prefix").await.1, all);
        assert_eq!(ask(&registry, "dunlin kv del rooms/ --prefix").await.1, "2\n");
        assert_eq!(ask(&registry, "dunlin kv get rooms/a").await, (ExitCode::from(NOT_FOUND), String::new()));
    }

    #[test]
    fn a_dash_reads_standard_input_unchanged() {
        let value = |argument| value_of(argument, &b"line\n\xff\n"[..]).unwrap();
        assert_eq!((value("-"), value("--")), (b"line\n\xff\n".to_vec(), b"--".to_vec()));
        assert_eq!(value_of("-", io::repeat(0)).unwrap().len(), VALUE_LEN_MAX + 1);
    }

    #[tokio::test]
    async fn a_range_longer_than_one_response_is_read_completely() {
        let registry = MemoryRegistry::new();
        for n in 0..10_050 {
            registry.put(format!("key-{n:05}"), "x", 0).await.unwrap();
        }
        let (_, out) = ask(&registry, "dunlin kv get key- --prefix --json").await;
        assert_eq!(out.lines().count(), 10_050);
        let last: Value = serde_json::from_str(out.lines().last().unwrap()).unwrap();
        assert_eq!(last["key"], "key-10049");
    }
}

//! `dunlin rooms`: lists, moves, releases and ends rooms and channels on the nodes that host them.

mod failing;
mod hosts;
mod members;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Write, stderr};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use dunlin::internal::{Operator, RunningRoom};
use dunlin::{NodeRecord, NodeTable, TlsConfig};
use dunlin_admin::AdminOperator;
use dunlin_channels::SERVICE_PREFIX;
use dunlin_node::cli::escaped;
use dunlin_node::config::Config;
use dunlin_registry::Registry;
use humantime::format_duration;
use serde_json::json;

use self::hosts::{Host, Hosts};
use super::args::{RoomsArgs, RoomsCommand};
use super::columns::Columns;
use super::members::{one_node, read_nodes};
use super::print_line;

/// Runs the command on a cluster.
pub(super) async fn run(
    registry: &impl Registry,
    tls: Option<&TlsConfig>,
    args: &RoomsArgs,
    out: &mut impl Write,
) -> Result<ExitCode> {
    let (nodes, _) = read_nodes(registry, false).await.context("cannot list the nodes")?;
    let operator = Operator::new(tls, args.at.timeout).context("cannot set up TLS")?;
    run_on(&Hosts::Cluster { operator, nodes }, args, out).await
}

/// Runs the command on the single server that has these settings.
pub(super) async fn run_single(config: &Config, args: &RoomsArgs, out: &mut impl Write) -> Result<ExitCode> {
    let port = config.admin.config().context("cannot read the admin token")?;
    let port =
        port.context("a single server needs an admin port for this command, but `admin.listen` is `off`")?;
    let operator = AdminOperator::new(port, args.at.timeout);
    let services = config.channels.keys().map(|namespace| format!("{SERVICE_PREFIX}{namespace}")).collect();
    run_on(&Hosts::Single { operator, services }, args, out).await
}

async fn run_on(hosts: &Hosts, args: &RoomsArgs, out: &mut impl Write) -> Result<ExitCode> {
    match (&args.command, &args.service) {
        (Some(_), Some(service)) => bail!("unexpected argument `{service}` before the subcommand"),
        (Some(_), None) if args.unreadable => {
            bail!("unexpected argument `--unreadable` before the subcommand")
        }
        (Some(_), None) if args.failing => bail!("unexpected argument `--failing` before the subcommand"),
        (Some(RoomsCommand::Release { service, key }), None) => {
            failing::release(hosts, service, key.as_deref(), out).await?;
        }
        (Some(RoomsCommand::Members { service, key }), None) => {
            members::of_room(hosts, service, key, args.at.json, out).await?;
        }
        (Some(RoomsCommand::User { uid }), None) => members::of_user(hosts, uid, args.at.json, out).await?,
        (None, _) if args.failing => failing::list(hosts, args, out).await?,
        (Some(RoomsCommand::Move { node }), None) => move_rooms(hosts, node, args.at.json, out).await?,
        (Some(RoomsCommand::End { service, key }), None) => {
            end(hosts, service, key, args.at.json, out).await?;
        }
        (None, _) if args.unreadable => list_unreadable(hosts, args, out).await?,
        (None, service) => list(hosts, service.as_deref(), args.at.json, out).await?,
    }
    Ok(ExitCode::SUCCESS)
}

async fn move_rooms(hosts: &Hosts, name: &str, is_json: bool, out: &mut impl Write) -> Result<()> {
    let Hosts::Cluster { operator, nodes } = hosts else {
        bail!("cannot move the rooms of a single server, which has no other nodes");
    };
    let node = one_node(nodes, name)?;
    let moving = operator.move_rooms(url(nodes, node)).await;
    let result = moving.with_context(|| format!("cannot move the rooms of {}", node.name))?;

    match is_json {
        true => print_line(out, format_args!("{}", json!(result)))?,
        false => print_line(
            out,
            format_args!("{} rooms moved, {} stay on {}", result.moved, result.left, node.name),
        )?,
    }
    if result.expelled > 0 {
        bail!("{} members did not follow their rooms in time and must rejoin them", result.expelled);
    }
    Ok(())
}

/// Returns a node's cluster address. An address shared by several nodes, as on a container bridge, may reach
/// the wrong one.
pub(super) fn url<'a>(nodes: &NodeTable, node: &'a NodeRecord) -> &'a str {
    let is_own = |url: &&String| nodes.iter().all(|other| other.id == node.id || !other.urls.contains(url));
    node.urls.iter().find(is_own).or_else(|| node.urls.first()).map_or("", String::as_str)
}

/// Resolves a name to a service: the one with that exact name, or else the namespace's service. A channel
/// name also yields a key.
fn meant<'a>(hosts: &'a Hosts, name: &'a str) -> (&'a str, Option<&'a str>) {
    let services = hosts.services();
    if services.contains(&name) {
        return (name, None);
    }
    let (namespace, key) = name.split_once(':').unwrap_or((name, ""));
    let service =
        services.into_iter().find(|service| service.strip_prefix(SERVICE_PREFIX) == Some(namespace));
    match service {
        Some(service) if key.is_empty() => (service, None),
        Some(service) => (service, Some(key)),
        None => (name, None),
    }
}

/// Returns the name of the channel that a room backs.
fn channel(room: &RunningRoom) -> Option<String> {
    Some(format!("{}:{}", room.service.strip_prefix(SERVICE_PREFIX)?, room.key))
}

async fn list(hosts: &Hosts, name: Option<&str>, is_json: bool, out: &mut impl Write) -> Result<()> {
    let (service, key) = name.map(|name| meant(hosts, name)).unzip();
    let mut rooms = hosts.rooms(service).await?;
    rooms.retain(|(room, _)| key.flatten().is_none_or(|key| room.key == key));
    if rooms.is_empty()
        && let Some(service) = service
        && let Some(warning) = unknown_service_warning(hosts, service)
    {
        writeln!(stderr(), "warning: {warning}").ok();
    }

    rooms.sort_by(|(one, _), (other, _)| (&one.service, &one.key).cmp(&(&other.service, &other.key)));
    if is_json {
        return rooms.iter().try_for_each(|(room, node)| {
            let RunningRoom { service, key, members, age_s, is_finished, .. } = room;
            let mut line = json!({
                "service": service,
                "key": key,
                "node": node.name,
                "members": members,
                "age_s": age_s,
                "is_finished": is_finished,
            });
            if let (Some(line), Some(channel)) = (line.as_object_mut(), channel(room)) {
                line.insert("channel".to_owned(), channel.into());
            }
            print_line(out, format_args!("{line}"))
        });
    }
    print_line(out, format_args!("{}", tables(rooms)))
}

/// Explains why a service has no rooms, if its name may be misspelled.
fn unknown_service_warning(hosts: &Hosts, service: &str) -> Option<String> {
    let services = hosts.services();
    if services.contains(&service) {
        return None;
    }
    // A single server's settings don't name its room services.
    if matches!(hosts, Hosts::Single { .. }) {
        return Some(format!("found no open room of `{service}`; list all rooms with `dunlin rooms`"));
    }

    let names: BTreeSet<&str> = services
        .into_iter()
        .map(|name| name.strip_prefix(SERVICE_PREFIX).unwrap_or(name))
        .filter(|name| !name.starts_with('$'))
        .collect();
    let known = if names.is_empty() { "none".to_owned() } else { Vec::from_iter(names).join(", ") };
    Some(format!("no running node has the room service or namespace `{service}`; they have {known}"))
}

async fn list_unreadable(hosts: &Hosts, args: &RoomsArgs, out: &mut impl Write) -> Result<()> {
    let (service, key) = args.service.as_deref().map(|name| meant(hosts, name)).unzip();

    // Several nodes report the same room if their store doesn't tell them who tried last.
    let mut rooms = BTreeMap::new();
    for (room, node) in hosts.unreadable_rooms().await? {
        if service.is_none_or(|name| room.service == name) && key.flatten().is_none_or(|key| room.key == key)
        {
            rooms.insert((room.service, room.key), (node.name, room.error));
        }
    }

    if args.at.json {
        for ((service, key), (node, error)) in rooms {
            let line = json!({ "service": service, "key": key, "node": node, "error": error });
            print_line(out, format_args!("{line}"))?;
        }
        return Ok(());
    }

    let mut columns = Columns::new(["SERVICE", "KEY", "NODE", "ERROR"]);
    for ((service, key), (node, error)) in rooms {
        columns.add([service, escaped(format_args!("{key}")), node, escaped(format_args!("{error}"))]);
    }
    print_line(out, format_args!("{columns}"))
}

/// Formats the room and channel tables, omitting empty ones.
fn tables(rooms: Vec<(RunningRoom, Host)>) -> String {
    let channel_count = rooms.iter().filter(|(room, _)| room.service.starts_with(SERVICE_PREFIX)).count();
    let has_only_channels = channel_count == rooms.len();
    let mut channels = Columns::new(["CHANNEL", "NODE", "SUBSCRIPTIONS", "AGE"]);
    let mut columns = Columns::new(["SERVICE", "KEY", "NODE", "MEMBERS", "AGE"]);
    for (room, Host { name: node, .. }) in rooms {
        let members = if room.is_finished { "finished".to_owned() } else { room.members.to_string() };
        let age = format_duration(Duration::from_secs(room.age_s)).to_string();
        match channel(&room) {
            Some(name) => channels.add([escaped(format_args!("{name}")), node, members, age]),
            None => columns.add([room.service, escaped(format_args!("{}", room.key)), node, members, age]),
        }
    }
    match channel_count {
        0 => columns.to_string(),
        _ if has_only_channels => channels.to_string(),
        _ => format!("{columns}\n\n{channels}"),
    }
}

async fn end(hosts: &Hosts, service: &str, key: &str, is_json: bool, out: &mut impl Write) -> Result<()> {
    let meant = match meant(hosts, service) {
        (meant, None) => meant,
        (_, Some(_)) => service,
    };
    if !hosts.end_room(meant, key).await? {
        bail!(
            "{service} has no room `{key}`; list its rooms with `dunlin rooms {service} [--unreadable | --failing]`"
        );
    }
    if is_json {
        return Ok(());
    }
    print_line(out, format_args!("ended {service} {}", escaped(format_args!("{key}"))))
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use bytes::Bytes;
    use clap::{Args as _, FromArgMatches as _};
    use dunlin::{App, ClusterConfig, Msg, Node, RoomStore, RoomStoreError, RoomToken, SaveId};
    use dunlin_channels::{ChannelRules, WithChannels as _};
    use dunlin_registry::MemoryRegistry;
    use serde::{Deserialize, Serialize};
    use serde_json::Value;

    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    struct Table;

    #[dunlin::service(room)]
    impl Table {
        #[request(enter)]
        async fn join(&mut self, Msg(_table): Msg<String>) -> dunlin::Result<()> {
            Ok(())
        }
    }

    #[derive(Default, Serialize, Deserialize)]
    struct Farm;

    #[dunlin::service(room, saved = "10s")]
    impl Farm {
        #[request(enter)]
        async fn join(&mut self, Msg(_farm): Msg<String>) -> dunlin::Result<()> {
            Ok(())
        }
    }

    #[derive(Default, Serialize, Deserialize)]
    struct Race;

    #[dunlin::service(room, in_memory, lingers = "10m")]
    impl Race {
        #[request(enter)]
        async fn join(&mut self, Msg(_race): Msg<String>) -> dunlin::Result<()> {
            Ok(())
        }
    }

    #[derive(Default)]
    struct Maze;

    #[dunlin::service(room, ephemeral)]
    impl Maze {
        #[request(enter)]
        async fn join(&mut self, room: dunlin::Room, Msg(_maze): Msg<String>) -> dunlin::Result<()> {
            room.strike("its search has no end");
            Ok(())
        }
    }

    /// A store that holds one corrupt room until the first write.
    struct Damaged(AtomicBool);

    impl RoomStore for Damaged {
        async fn load(&self, service: &str, _: &str, _: RoomToken) -> Result<Option<Bytes>, RoomStoreError> {
            Ok((service == "Farm" && self.0.load(Ordering::SeqCst)).then(|| "{}".into()))
        }

        async fn save_in_order(
            &self,
            _: &str,
            _: &str,
            _: SaveId,
            _: Option<Bytes>,
        ) -> Result<(), RoomStoreError> {
            self.0.store(false, Ordering::SeqCst);
            Ok(())
        }

        async fn contains(&self, _: &str, _: &str) -> Result<bool, RoomStoreError> {
            Ok(self.0.load(Ordering::SeqCst))
        }
    }

    async fn node(name: &str, registry: &MemoryRegistry) -> Node {
        let mut config = ClusterConfig::new(name, "127.0.0.1:0").registry(registry.clone());
        // A busy machine must not cost a node its links or its lease.
        (config.timing.lease_ttl, config.timing.silence_max) =
            (Duration::from_secs(60), Duration::from_secs(30));
        let app = App::for_tests().rooms::<Table>().channels("chat", ChannelRules::anyone());
        let app = app.rooms::<Farm>().rooms::<Maze>().rooms::<Race>().room_store(Damaged(true.into()));
        let app = app.route("Login.as", |session: dunlin::Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            Ok(())
        });
        app.cluster(config).listen("127.0.0.1:0").start().await.unwrap()
    }

    async fn output(registry: &MemoryRegistry, line: &str) -> Result<String> {
        let command = RoomsArgs::augment_args(clap::Command::new("rooms"));
        let args = RoomsArgs::from_arg_matches(&command.get_matches_from(line.split(' ')))?;
        let mut out = Vec::new();
        assert_eq!(run(registry, None, &args, &mut out).await?, ExitCode::SUCCESS);
        Ok(String::from_utf8(out)?)
    }

    #[tokio::test]
    async fn a_stored_room_that_does_not_load_is_listed_and_ended() {
        let registry = MemoryRegistry::new();
        let one = node("one", &registry).await;
        let client = dunlin_client::Client::connect(&format!("ws://{}", one.addrs()[0])).await.unwrap();
        client.request::<_, Value>("Farm.join", &"pond").await.unwrap_err();
        let table = output(&registry, "rooms --unreadable").await.unwrap();
        assert!(table.contains("pond") && table.contains("missing field"), "{table}");
        assert_eq!(output(&registry, "rooms Table --unreadable --json").await.unwrap(), "");
        output(&registry, "rooms end Farm pond").await.unwrap();
        assert_eq!(output(&registry, "rooms --unreadable --json").await.unwrap(), "");
        client.request::<_, Value>("Farm.join", &"pond").await.unwrap();
    }

    #[tokio::test]
    async fn a_parked_room_is_listed_released_and_deleted() {
        let registry = MemoryRegistry::new();
        let one = node("one", &registry).await;
        let client = dunlin_client::Client::connect(&format!("ws://{}", one.addrs()[0])).await.unwrap();
        let park = async || while client.request::<_, Value>("Maze.join", &"pond").await.is_ok() {};

        park().await;
        let table = output(&registry, "rooms --failing").await.unwrap();
        let row: Vec<_> = table.lines().nth(1).unwrap().split_whitespace().take(7).collect();
        assert_eq!(row, ["Maze", "pond", "parked", "3", "-", "its", "search"]);
        assert_eq!(output(&registry, "rooms Table --failing --json").await.unwrap(), "");

        assert_eq!(output(&registry, "rooms release Maze").await.unwrap(), "released Maze pond\n");
        let error = output(&registry, "rooms release Maze pond").await.unwrap_err();
        assert!(error.to_string().contains("has no parked room `pond`"), "{error}");

        park().await;
        output(&registry, "rooms end Maze pond").await.unwrap();
        assert_eq!(output(&registry, "rooms --failing --json").await.unwrap(), "");
    }

    #[tokio::test]
    async fn a_room_leads_to_its_members_and_host_and_a_user_to_their_rooms() {
        let registry = MemoryRegistry::new();
        let one = node("one", &registry).await;
        let client = dunlin_client::Client::connect(&format!("ws://{}", one.addrs()[0])).await.unwrap();
        client.request::<_, Value>("Login.as", &"ann").await.unwrap();
        client.request::<_, Value>("Table.join", &"lake").await.unwrap();
        let first_row = async |line: &str| {
            let table = output(&registry, line).await.unwrap();
            table.lines().nth(1).unwrap().split_whitespace().collect::<Vec<_>>().join(" ")
        };

        let member = first_row("rooms members Table lake").await;
        assert!(member.starts_with("ann connected ") && member.ends_with(" one one"), "{member}");
        assert_eq!(first_row("rooms user ann").await, "Table lake connected one");

        assert_eq!(output(&registry, "rooms user bob --json").await.unwrap(), "");
        let error = output(&registry, "rooms members Table pond").await.unwrap_err();
        assert!(error.to_string().contains("no open room `pond`"), "{error}");
        assert!(error.to_string().contains("if its host has failed"), "{error}");
    }

    #[tokio::test]
    async fn a_finished_room_is_marked() {
        let registry = MemoryRegistry::new();
        let one = node("one", &registry).await;
        let client = dunlin_client::Client::connect(&format!("ws://{}", one.addrs()[0])).await.unwrap();
        client.request::<_, Value>("Race.join", &"first").await.unwrap();
        let is_finished = async || {
            let line = output(&registry, "rooms Race --json").await.unwrap();
            serde_json::from_str::<Value>(&line).unwrap()["is_finished"].as_bool().unwrap()
        };
        assert!(!is_finished().await);

        output(&registry, "rooms end Race first").await.unwrap();
        let polling = async {
            while !is_finished().await {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(20), polling).await.unwrap();

        let table = output(&registry, "rooms Race").await.unwrap();
        assert!(table.contains("first  one   finished"), "{table}");
    }

    #[tokio::test]
    async fn only_an_unknown_service_gets_a_warning_with_the_known_ones() {
        let registry = MemoryRegistry::new();
        let _one = node("one", &registry).await;
        let (nodes, _) = read_nodes(&registry, false).await.unwrap();
        let hosts = Hosts::Cluster { operator: Operator::new(None, Duration::from_secs(5)).unwrap(), nodes };

        assert_eq!(unknown_service_warning(&hosts, "Table"), None);
        let warning = unknown_service_warning(&hosts, "Tabel").unwrap();
        assert!(warning.contains("`Tabel`; they have Farm, Maze, Race, Table, chat"), "{warning}");
    }

    #[tokio::test]
    async fn channels_are_found_and_ended_by_their_own_names() {
        let registry = MemoryRegistry::new();
        let one = node("one", &registry).await;
        let client = dunlin_client::Client::connect(&format!("ws://{}", one.addrs()[0])).await.unwrap();
        client.request::<_, Value>("Table.join", &"lake").await.unwrap();
        for key in ["pond", "pond:2"] {
            client.request::<_, Value>("$channel:chat.subscribe", &json!({ "key": key })).await.unwrap();
        }
        let first_words = async |line| {
            let table = output(&registry, line).await.unwrap();
            table.lines().map(|line| line.split(' ').next().unwrap()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(first_words("rooms").await, "SERVICE Table  CHANNEL chat:pond chat:pond:2");
        assert_eq!(first_words("rooms chat").await, "CHANNEL chat:pond chat:pond:2");
        let found = output(&registry, "rooms chat:pond:2 --json").await.unwrap();
        let found: Value = serde_json::from_str(&found).unwrap();
        assert_eq!((&found["channel"], &found["node"]), (&json!("chat:pond:2"), &json!("one")));
        output(&registry, "rooms end chat pond").await.unwrap();
    }

    #[tokio::test]
    async fn rooms_are_listed_moved_and_ended_on_running_nodes() {
        let registry = MemoryRegistry::new();
        let (one, two) = (node("one", &registry).await, node("two", &registry).await);
        let url = format!("ws://{}", one.addrs()[0]);
        let mut clients = Vec::new();
        for key in ["lake", "pond\u{1b}"] {
            let client = dunlin_client::Client::connect(&url).await.unwrap();
            client.request::<_, Value>("Table.join", &key).await.unwrap();
            clients.push(client);
        }
        // Waits until the rooms are as expected.
        let until = async |is_expected: &dyn Fn(&[Value]) -> bool| {
            let polling = async {
                loop {
                    let lines = output(&registry, "rooms Table --json").await.unwrap();
                    let rooms: Vec<Value> =
                        lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
                    if is_expected(&rooms) {
                        return;
                    }
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(20), polling).await.unwrap();
        };
        until(&|rooms| rooms.len() == 2 && rooms.iter().all(|room| room["members"] == 1)).await;
        assert_eq!(output(&registry, "rooms Chair --json").await.unwrap(), "");
        let table = output(&registry, "rooms").await.unwrap();
        assert!(table.starts_with("SERVICE  KEY") && table.contains("pond\\u{1b}"), "{table}");

        let printed = output(&registry, "rooms move one").await.unwrap();
        assert!(printed.ends_with("rooms moved, 0 stay on one\n"), "{printed}");
        let is_moved = |room: &Value| room["node"] == "two" && room["members"] == 1;
        until(&|rooms| rooms.len() == 2 && rooms.iter().all(is_moved)).await;

        assert_eq!(output(&registry, "rooms end Table lake").await.unwrap(), "ended Table lake\n");
        until(&|rooms| rooms.len() == 1).await;
        let error = output(&registry, "rooms end Table lake").await.unwrap_err();
        assert!(error.to_string().contains("has no room `lake`"), "{error}");
        drop(clients);
        one.stop().await;
        two.stop().await;
        assert!(output(&registry, "rooms move one").await.is_err());
    }
}

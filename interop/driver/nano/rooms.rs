//! The claims about rooms on three dunlin nodes, whose players a Go backend seats with `s.RPC`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;

use super::Claim;
use super::client::Client;
use super::cluster::{Cluster, NOT_FOUND, Side};
use super::node::TIME;
use crate::table::Evidence;

pub(super) const CLAIMS: [Claim; 8] = [
    ("joins", joins),
    ("seats", seats),
    ("order", keeps_order),
    ("internal", internal),
    ("closes", closes),
    ("loss hook", runs_loss_hook),
    ("leaves", leaves),
    ("dunlin dies", dies),
];

/// Players per gate. The Go gate picks nodes at random, and so many make every combination likely.
const PLAYERS: usize = 40;

/// Rooms that each player enters in turn.
const ROUNDS: usize = 3;

/// Time after which a player repeats a request that may have been sent to a lost node.
const RETRY_TIME: Duration = Duration::from_millis(200);

struct Player {
    client: Client,
    /// The dunlin node that the Go backend calls for this player.
    node: String,
    /// The key of its room, as JSON.
    room: String,
}

impl Player {
    /// Connects players, for whom the Go backend calls the first `nodes` dunlin nodes in turn.
    fn connect_all(cluster: &Cluster, gate: Side, nodes: usize) -> Result<Vec<Self>> {
        let connect = |index: usize| {
            let node = cluster.dunlin_addrs[index % nodes].to_string();
            Ok(Self { client: cluster.client(gate)?, node, room: String::new() })
        };
        (0..PLAYERS).map(connect).collect()
    }

    /// Asks the Go backend to call `route`, and returns the request's ID.
    fn ask_for_seat(&mut self, route: &str, room: &str) -> Result<u64> {
        self.room = format!("\"{room}\"");
        self.client.request("Game.Seat", &format!("{} {route} {}", self.node, self.room))
    }

    /// Enters a room, and responds to its push at once, while the entering handler is still running.
    fn enter(&mut self, route: &str, room: &str) -> Result<()> {
        self.ask_for_seat(route, room)?;
        let push = self.client.push(TIME).with_context(|| format!("no push from {room}"))?;
        ensure!(push == self.room, "the push {push} arrives instead of that from {room}");
        self.check_room()
    }

    fn check_room(&mut self) -> Result<()> {
        let room = self.call("Scene.Look")?;
        ensure!(room == self.room, "a player in {} gets the response {room}", self.room);
        Ok(())
    }

    fn call(&mut self, route: &str) -> Result<String> {
        let id = self.client.request(route, "\"anywhere\"")?;
        self.client.response(id, TIME).with_context(|| format!("no response to {route}"))
    }

    /// Waits until the player either gets its room's key from `route` or is disconnected. Returns whether it
    /// still plays.
    fn still_plays(&mut self, route: &str) -> Result<bool> {
        let begin = Instant::now();
        loop {
            let id = self.client.request(route, &self.room).ok();
            let response = id.and_then(|id| self.client.response(id, RETRY_TIME));
            if let Some(push) = self.client.push(Duration::ZERO) {
                bail!("a player receives the notice {push}");
            }

            if response.as_ref() == Some(&self.room) {
                return Ok(true);
            }
            if self.client.is_closed(RETRY_TIME) {
                return Ok(false);
            }
            ensure!(begin.elapsed() < TIME, "a player in {} is stranded with {response:?}", self.room);
        }
    }
}

fn all_passed(count: usize, detail: &str) -> Evidence {
    Evidence { count: format!("{count}/{count}"), detail: detail.to_owned() }
}

/// Seats each player in a room of its own.
fn enter_all(players: &mut [Player], route: &str, prefix: &str) -> Result<()> {
    for (index, player) in players.iter_mut().enumerate() {
        player.enter(route, &format!("{prefix}-{index}"))?;
    }
    Ok(())
}

fn joins(cluster: &mut Cluster) -> Result<Evidence> {
    cluster.start()?;
    for host in &mut cluster.hosts {
        host.start(true)?;
    }
    cluster.backend.start(true)?;
    cluster.gate.start(false)?;

    for gate in [Side::Go, Side::Dunlin] {
        cluster.wait_echo(gate, "Game.Echo")?;
    }
    cluster.wait_echo(Side::Go, "Room.Echo")?;
    Ok(all_passed(1, "both gates reach the Go backend"))
}

fn seats(cluster: &mut Cluster) -> Result<Evidence> {
    for gate in [Side::Go, Side::Dunlin] {
        let mut players = Player::connect_all(cluster, gate, 3)?;
        for round in 0..ROUNDS {
            enter_all(&mut players, "Scene.Enter", &format!("{gate:?}-{round}"))?;
        }
    }
    Ok(all_passed(2 * PLAYERS * ROUNDS, "immediate answers to a room's push reach that room, on both gates"))
}

fn keeps_order(cluster: &mut Cluster) -> Result<Evidence> {
    for gate in [Side::Go, Side::Dunlin] {
        for (index, mut player) in Player::connect_all(cluster, gate, 3)?.into_iter().enumerate() {
            player.ask_for_seat("Scene.Enter", &format!("{gate:?}-first-{index}"))?;
            let id = player.ask_for_seat("Scene.Enter", &format!("{gate:?}-second-{index}"))?;
            player.client.response(id, TIME).context("no response from the Go backend")?;
            player.check_room()?;
        }
    }
    Ok(all_passed(2 * PLAYERS, "calls after two s.RPC and the Go backend's response reach the second room"))
}

fn internal(cluster: &mut Cluster) -> Result<Evidence> {
    let mut players = Player::connect_all(cluster, Side::Dunlin, 3)?;
    // The Go backend doesn't know of this login, and its call must still run as that user.
    for player in &mut players {
        player.call("Room.Login")?;
    }
    enter_all(&mut players, "Scene.Admit", "internal")?;

    players.extend(Player::connect_all(cluster, Side::Go, 3)?);
    for player in &mut players {
        let response = player.call("Scene.Admit")?;
        ensure!(response.starts_with(NOT_FOUND), "a client's call to an internal route returns {response}");
    }
    Ok(all_passed(
        PLAYERS,
        "s.RPC reaches an internal route as the user of a dunlin gate, and no client does",
    ))
}

fn closes(cluster: &mut Cluster) -> Result<Evidence> {
    let mut players = Player::connect_all(cluster, Side::Go, 3)?;
    players.extend(Player::connect_all(cluster, Side::Dunlin, 3)?);
    for player in &mut players {
        player.enter("Scene.Enter", "hall")?;
    }

    players.truncate(1);
    let begin = Instant::now();
    loop {
        let members = players[0].call("Scene.Count")?;
        if members == "1" {
            return Ok(all_passed(2 * PLAYERS - 1, "players that disconnect leave their room"));
        }
        ensure!(begin.elapsed() < TIME, "the room has {members} members instead of one");
        std::thread::sleep(RETRY_TIME);
    }
}

fn runs_loss_hook(cluster: &mut Cluster) -> Result<Evidence> {
    let mut players = Player::connect_all(cluster, Side::Go, 3)?;
    enter_all(&mut players, "Scene.Enter", "recovered")?;
    for player in &mut players {
        player.client.notify("Scene.Abort", "{}")?;
        let push = player.client.push(TIME).context("no push from the hook")?;
        ensure!(push == player.room, "the push {push} arrives instead of the hook's");
    }

    enter_all(&mut players, "Scene.Enter", "declined")?;
    for player in &mut players {
        player.client.notify("Scene.Abort", "{}")?;
        ensure!(player.client.is_closed(TIME), "a player is stranded after the hook has declined");
    }
    Ok(all_passed(2 * PLAYERS, "the hook decides whether a Go gate's client stays connected after a loss"))
}

fn leaves(cluster: &mut Cluster) -> Result<Evidence> {
    let mut error = None;
    let (evidence, groups_lost) = lose_node(cluster, 3, |cluster| {
        let host = &mut cluster.hosts[1];
        host.signal(Signal::INT)?;
        let stopped = host.wait("stopped", |_| true)?;
        error = stopped["error"].as_str().map(str::to_owned);
        Ok(())
    })?;

    // Rooms move, but groups can't, so the node reports exactly their members.
    let expected =
        (groups_lost > 0).then(|| format!("the shutdown was not clean: gaps caused: {groups_lost}"));
    ensure!(error == expected, "the shutdown reports {error:?} instead of {expected:?}");
    cluster.wait_all_served(PLAYERS, "Room.Echo")?;
    Ok(evidence)
}

fn dies(cluster: &mut Cluster) -> Result<Evidence> {
    // This is the only voter, so the registry can't report the loss.
    let (evidence, _) = lose_node(cluster, 2, |cluster| {
        cluster.dunlin.kill();
        Ok(())
    })?;
    Ok(evidence)
}

/// Seats the Go gate's players through `nodes` nodes, ends one node, and checks that none is stranded. Also
/// returns how many clients were disconnected for a group.
fn lose_node(
    cluster: &mut Cluster,
    nodes: usize,
    end: impl FnOnce(&mut Cluster) -> Result<()>,
) -> Result<(Evidence, usize)> {
    let mut players = Player::connect_all(cluster, Side::Go, nodes)?;

    // These have no seat, only a group.
    let mut listeners = Player::connect_all(cluster, Side::Go, nodes)?;
    for listener in &mut listeners {
        listener.room = "\"all\"".to_owned();
        listener.call("Room.Join")?;
    }

    // A node reports its visitors in the background, so let it do other work before it ends.
    enter_all(&mut players, "Scene.Enter", &format!("of-{nodes}"))?;
    end(cluster)?;

    let mut groups_lost = 0;
    for listener in &mut listeners {
        groups_lost += usize::from(!listener.still_plays("Room.Echo")?);
    }

    let mut playing = 0;
    for player in &mut players {
        playing += usize::from(player.still_plays("Scene.Look")?);
    }
    let detail = format!("{playing} players keep their seats, and the others are disconnected");
    Ok((all_passed(PLAYERS, &detail), groups_lost))
}

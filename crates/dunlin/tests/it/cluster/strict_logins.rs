//! Strict login tokens keep increasing during a partition, because a gate only accepts them under its lease.

use std::time::Duration;

use dunlin::{App, CallError, ClusterConfig, LocalClient, Logins, Msg, Session};
use dunlin_links::MemoryNetwork;
use dunlin_registry::store::{Answered, Event, KeyRange, Operation, RangeAnswer};
use dunlin_registry::{Consistency, MemoryRegistry, Registry, RegistryError, Watch, WatchSource};
use futures_util::future::{BoxFuture, join_all};
use tokio::sync::watch;
use tokio::time::sleep;

const USERS: usize = 12;
/// A gate and a backend that can be cut off from the registry and from the other nodes.
const ISLAND: [&str; 2] = ["far gate", "far"];

/// A registry or a watch whose requests and events wait while the node is cut off.
#[derive(Debug)]
struct Distant<T> {
    inner: T,
    is_cut: watch::Receiver<bool>,
}

impl<T> Distant<T> {
    async fn reached(&self) {
        self.is_cut.clone().wait_for(|is_cut| !is_cut).await.unwrap();
    }
}

impl Registry for Distant<MemoryRegistry> {
    fn execute(&self, operation: Operation) -> BoxFuture<'_, Result<Answered, RegistryError>> {
        Box::pin(async move {
            self.reached().await;
            self.inner.execute(operation).await
        })
    }

    fn range(
        &self,
        range: KeyRange,
        limit: u64,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<(RangeAnswer, u64), RegistryError>> {
        Box::pin(async move {
            self.reached().await;
            self.inner.range(range, limit, consistency).await
        })
    }

    fn watch(&self, range: KeyRange, from_revision: u64) -> BoxFuture<'_, Result<Watch, RegistryError>> {
        Box::pin(async move {
            let inner = self.inner.watch(range, from_revision).await?;
            Ok(Watch::new(Box::new(Distant { inner, is_cut: self.is_cut.clone() }), from_revision))
        })
    }

    fn allows_relay(&self) -> bool {
        false
    }
}

impl WatchSource for Distant<Watch> {
    fn next_events(&mut self) -> BoxFuture<'_, Result<(Vec<Event>, u64), RegistryError>> {
        Box::pin(async move {
            loop {
                self.is_cut.wait_for(|is_cut| !is_cut).await.unwrap();
                tokio::select! {
                    biased;
                    _ = self.is_cut.changed() => {}
                    event = self.inner.next() => return Ok((vec![event?], self.inner.resume_revision())),
                }
            }
        })
    }
}

struct World {
    network: MemoryNetwork,
    registry: MemoryRegistry,
    is_cut: watch::Sender<bool>,
    is_never_cut: watch::Sender<bool>,
    nodes: Vec<(&'static str, App)>,
    /// The token and the client of each user's last login.
    last: Vec<Option<(String, LocalClient)>>,
}

impl World {
    async fn new() -> Self {
        let mut world = Self {
            network: MemoryNetwork::new(),
            registry: MemoryRegistry::new(),
            is_cut: watch::Sender::new(false),
            is_never_cut: watch::Sender::new(false),
            nodes: Vec::new(),
            last: (0..USERS).map(|_| None).collect(),
        };
        for name in ["near", "far", "near gate", "far gate"] {
            let app = world.app(name);
            app.local().await.unwrap();
            world.nodes.push((name, app));
        }
        sleep(Duration::from_secs(2)).await;
        world
    }

    fn app(&self, name: &str) -> App {
        let is_cut = if ISLAND.contains(&name) { &self.is_cut } else { &self.is_never_cut };
        let registry = Distant { inner: self.registry.clone(), is_cut: is_cut.subscribe() };
        let config = ClusterConfig::new(name, self.network.addr_of(name));
        let app = App::for_tests().logins(Logins::newest_wins().strict());
        let app = app.cluster(config.registry(registry).network(self.network.clone()));
        if name.ends_with("gate") {
            return app;
        }
        app.route("Game.login", |session: Session, Msg(uid): Msg<String>| async move {
            session.bind(uid).await?;
            Ok(session.login_token().map(|token| token.to_string()))
        })
    }

    fn split(&self) {
        self.is_cut.send_replace(true);
        for far in ISLAND {
            ["near", "near gate", "late"].into_iter().for_each(|near| self.network.cut(far, near));
        }
    }

    /// Logs all users in on a gate, and checks that their tokens have grown. Returns the number of logins
    /// that succeeded.
    async fn log_in(&mut self, gate: &str) -> usize {
        let (_, gate) = self.nodes.iter().find(|(name, _)| *name == gate).unwrap();
        let logins = (0..USERS).map(async |user| {
            let client = gate.connect().await.unwrap();
            (client.request::<String>("Game.login", format!("user-{user}")).await, client)
        });
        let mut count = 0;
        for (last, (token, client)) in self.last.iter_mut().zip(join_all(logins).await) {
            match token {
                Ok(token) => {
                    let earlier = last.as_ref().map(|(token, _)| token);
                    assert!(earlier < Some(&token), "{token} after {earlier:?}");
                    *last = Some((token, client));
                    count += 1;
                }
                Err(error) => assert!(matches!(error, CallError::Server { code: 503, .. }), "{error:?}"),
            }
        }
        count
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_are_cut_off_give_no_token_after_the_others_have_replaced_them() {
    let mut world = World::new().await;
    assert_eq!(world.log_in("far gate").await, USERS);
    world.split();
    sleep(Duration::from_secs(8)).await;
    for _ in 0..3 {
        assert_eq!((world.log_in("near gate").await, world.log_in("far gate").await), (USERS, 0));
    }
    world.network.heal();
    world.is_cut.send_replace(false);
    sleep(Duration::from_secs(15)).await;
    assert_eq!((world.log_in("near gate").await, world.log_in("far gate").await), (USERS, USERS));
}

#[tokio::test(start_paused = true)]
async fn a_new_owner_gives_no_token_while_a_registered_gate_can_still_ask_the_previous_one() {
    let mut world = World::new().await;
    // Both nodes keep their links, and their leases for some seconds.
    world.is_cut.send_replace(true);
    let late = world.app("late");
    let starting = late.local();
    let logging_in = async {
        for _ in 0..6 {
            sleep(Duration::from_millis(100)).await;
            world.log_in("near gate").await;
            world.log_in("far gate").await;
        }
    };
    tokio::join!(starting, logging_in).0.unwrap();
    sleep(Duration::from_secs(8)).await;
    assert_eq!((world.log_in("near gate").await, world.log_in("far gate").await), (USERS, 0));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_reaches_only_the_registry_blocks_no_login_on_other_gates() {
    let mut world = World::new().await;
    assert_eq!(world.log_in("far gate").await, USERS);
    // The node keeps its registration and loses its partitions, but cannot report to their new owner.
    world.network.cut_one_way("far", "near");
    world.network.cut_one_way("far", "near gate");
    sleep(Duration::from_secs(15)).await;
    assert_eq!((world.log_in("near gate").await, world.log_in("far gate").await), (USERS, USERS));
    world.network.heal();
    sleep(Duration::from_secs(20)).await;
    assert_eq!((world.log_in("far gate").await, world.log_in("near gate").await), (USERS, USERS));
}

//! Projects in temporary folders, logged-in clients, a store and the log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use dunlin::bytes::Bytes;
use dunlin::{
    Admitted, App, CallError, Claims, ClientConfig, LocalClient, Logins, RoomStore, RoomStoreError,
    RoomToken, SaveId, Synced,
};
use dunlin_scripts::{ScriptError, ScriptOptions, Scripts};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::{Value, json};
use tempfile::TempDir;
use tracing::subscriber::DefaultGuard;

/// The Node that runs the suite's rooms. Without it, they run on QuickJS.
pub(crate) fn node() -> Option<String> {
    std::env::var("DUNLIN_TEST_NODE").ok()
}

pub(crate) fn on_node() -> bool {
    node().is_some()
}

/// Returns the cases for both engines, followed by those for the current one.
pub(crate) fn cases<T: Clone>(both: &[T], quickjs: &[T], node: &[T]) -> Vec<T> {
    [both, if on_node() { node } else { quickjs }].concat()
}

/// Wraps members in the class `Game`, so that the first one is on line 2.
pub(crate) fn game(members: &str) -> String {
    format!(
        "import {{ ApiError, env, Room }} from 'dunlin'; export class Game extends Room {{\n{members}\n}}"
    )
}

pub(crate) struct Project(pub(crate) Arc<TempDir>);

impl Project {
    pub(crate) fn new(source: &str) -> Self {
        let project = Self(Arc::new(TempDir::new().unwrap()));
        std::fs::create_dir_all(project.0.path().join("game/shared")).unwrap();
        project.write("rooms.ts", source);
        project
    }

    pub(crate) fn write(&self, name: &str, source: &str) {
        std::fs::write(self.0.path().join("game").join(name), source).unwrap();
    }

    pub(crate) fn load(&self, is_dev: bool) -> Result<Scripts, ScriptError> {
        self.load_with(|options| options.is_dev = is_dev)
    }

    pub(crate) fn load_with(&self, adjust: impl FnOnce(&mut ScriptOptions)) -> Result<Scripts, ScriptError> {
        let scripts = self.load_unattended(adjust)?;
        if tokio::runtime::Handle::try_current().is_ok() && on_node() {
            self.attend(&scripts, Duration::from_millis(1));
        }
        Ok(scripts)
    }

    /// Keeps the files for a restart of Node, and lets a paused clock run at most `lead` ahead of it.
    pub(crate) fn attend(&self, scripts: &Scripts, lead: Duration) {
        let before = tokio::time::Instant::now();
        std::thread::sleep(Duration::from_micros(1));
        let is_paused = before.elapsed().is_zero();

        let files = self.0.clone();
        let scripts = scripts.clone();
        tokio::spawn(async move {
            let _files = files;
            if !is_paused {
                return std::future::pending::<()>().await;
            }
            loop {
                tokio::time::sleep(lead).await;
                // Some tests keep Node from restarting.
                scripts.wait_for_node().ok();
            }
        });
    }

    pub(crate) fn load_unattended(
        &self,
        adjust: impl FnOnce(&mut ScriptOptions),
    ) -> Result<Scripts, ScriptError> {
        let mut options = ScriptOptions::from_env();
        options.node.extend(node());
        options.env.insert("COLOR".into(), "red".into());
        adjust(&mut options);
        Scripts::load(self.0.path().join("game/rooms.ts"), options)
    }
}

pub(crate) fn gate() -> App {
    with_logins(App::for_tests())
}

pub(crate) fn with_logins(app: App) -> App {
    app.logins(Logins::newest_wins().without_waiting()).validate(|session, handshake| async move {
        if let Some(name) = handshake.user["name"].as_str() {
            session.bind(name).await?;
            session.set(Claims::from(handshake.user.as_object().unwrap().clone()));
        }
        Ok(Admitted::new())
    })
}

pub(crate) fn app(members: &str) -> App {
    Project::new(&game(members)).load(false).unwrap().mount(gate())
}

pub(crate) fn user(name: &str) -> ClientConfig {
    ClientConfig { user: json!({ "name": name }), ..ClientConfig::default() }
}

/// Calls a method of `Game`, and returns its response or its error's code.
pub(crate) async fn ask(client: &LocalClient, method: &str, body: impl Serialize + Send + Sync) -> Value {
    match client.request(&format!("Game.{method}"), body).await {
        Ok(value) => value,
        Err(CallError::Server { code, .. }) => code.into(),
        Err(error) => panic!("{method}: {error}"),
    }
}

pub(crate) async fn join(app: &App, name: &str, key: &str) -> LocalClient {
    let client = app.connect_with(user(name)).await.unwrap();
    client.request::<Value>("Game.join", key).await.unwrap();
    client
}

pub(crate) async fn until(view: &mut Synced<Value>, check: impl FnMut(&Value) -> bool) -> Value {
    let waited = tokio::time::timeout(Duration::from_secs(120), view.wait_for(check)).await;
    waited.unwrap_or_else(|_| panic!("the state stays {:?}", view.get())).unwrap()
}

/// Returns the payload of the next push on this route.
pub(crate) async fn pushed(client: &LocalClient, route: &str) -> Value {
    loop {
        let push = tokio::time::timeout(Duration::from_secs(120), client.next_push()).await.unwrap().unwrap();
        if push.route == route {
            return serde_json::from_slice(&push.body).unwrap();
        }
    }
}

pub(crate) async fn pass(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

type Values = Arc<Mutex<BTreeMap<String, Option<Bytes>>>>;

/// The rooms by key, and apart from them the users' lists of seats by service and key.
#[derive(Clone, Default)]
pub(crate) struct Store(pub(crate) Values, Values);

impl Store {
    fn place_of(&self, service: &str, key: &str) -> (&Values, String) {
        if service.starts_with(dunlin::internal::seats::SEATS_PREFIX) {
            (&self.1, format!("{service}/{key}"))
        } else {
            (&self.0, key.to_owned())
        }
    }
}

impl RoomStore for Store {
    async fn load(&self, service: &str, key: &str, _: RoomToken) -> Result<Option<Bytes>, RoomStoreError> {
        let (values, key) = self.place_of(service, key);
        Ok(values.lock().get(&key).cloned().flatten())
    }

    async fn save_in_order(
        &self,
        service: &str,
        key: &str,
        _: SaveId,
        value: Option<Bytes>,
    ) -> Result<(), RoomStoreError> {
        let (values, key) = self.place_of(service, key);
        values.lock().insert(key, value);
        Ok(())
    }

    async fn contains(&self, _: &str, key: &str) -> Result<bool, RoomStoreError> {
        Ok(self.0.lock().get(key).is_some_and(Option::is_some))
    }

    async fn room_keys(&self, _: &str) -> Result<Vec<String>, RoomStoreError> {
        let rooms = self.0.lock();
        Ok(rooms.iter().rev().filter(|(_, value)| value.is_some()).map(|(key, _)| key.clone()).collect())
    }
}

/// The current thread's log.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    pub(crate) fn capture() -> (Self, DefaultGuard) {
        // Otherwise a thread without a subscriber could disable a log line for all threads.
        tracing::subscriber::set_global_default(tracing_subscriber::registry()).ok();
        let log = Self::default();
        let writer = log.clone();
        // A test that fails shows its log.
        let writer = tracing_subscriber::fmt::writer::Tee::new(
            move || writer.clone(),
            tracing_subscriber::fmt::TestWriter::new(),
        );
        let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(writer);
        (log, tracing::subscriber::set_default(subscriber.finish()))
    }

    pub(crate) fn count(&self, wanted: &str) -> usize {
        String::from_utf8_lossy(&self.0.lock()).matches(wanted).count()
    }

    pub(crate) fn has(&self, wanted: &str) -> bool {
        self.count(wanted) > 0
    }

    #[track_caller]
    pub(crate) fn assert_has(&self, wanted: &str) {
        let text = String::from_utf8_lossy(&self.0.lock()).into_owned();
        assert!(text.contains(wanted), "no `{wanted}` in:\n{text}");
    }
}

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

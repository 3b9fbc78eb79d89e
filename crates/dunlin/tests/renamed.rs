//! The macros in a crate that has renamed its dependency on `dunlin`, and in one that gets it through a
//! re-export.
//!
//! As a test of `dunlin-macros` it would make cargo compile `dunlin` a second time, for the compiler's host.

extern crate dunlin as dunlin2;
// Ensures that any generated path starting with `::dunlin` fails to resolve.
extern crate self as dunlin;

use dunlin2::{App, Cluster, Event, Groups, Msg, Result, Session, TestCluster, service};

/// A user's crate that re-exports the framework.
mod prelude {
    pub(crate) mod framework {
        pub(crate) use dunlin2::*;
    }
}

#[derive(serde::Serialize, serde::Deserialize, Event)]
#[event("onLine", key = self.from, crate = dunlin2)]
struct Line {
    from: u32,
}

struct Chat;

#[service(client, crate = "dunlin2")]
impl Chat {
    #[request]
    async fn say(&self, session: Session, groups: Groups, Msg(from): Msg<u32>) -> Result<u32> {
        let room = groups.group("lobby");
        room.add(&session)?;
        room.broadcast(&Line { from })?;
        Ok(from + 1)
    }

    #[request]
    async fn double(&self, Msg(number): Msg<u32>) -> Result<u32> {
        Ok(2 * number)
    }
}

#[derive(Default)]
struct Table {
    calls: u32,
}

#[service(room, ephemeral, crate = prelude::framework)]
impl Table {
    #[request(enter)]
    async fn join(&mut self, Msg(_table): Msg<String>) -> Result<u32> {
        self.calls += 1;
        Ok(self.calls)
    }
}

#[tokio::test(start_paused = true)]
async fn services_and_events_work_in_a_crate_that_has_renamed_dunlin() {
    let app = App::for_tests().service(Chat).rooms::<Table>();
    let client = app.connect().await.unwrap();
    assert_eq!(client.request::<u32>("Chat.say", 7).await.unwrap(), 8);
    assert_eq!(client.expect::<Line>().await.unwrap().from, 7);
    assert_eq!(client.request::<u32>("Table.join", "pond").await.unwrap(), 1);
}

#[tokio::test(start_paused = true)]
async fn client_stubs_work_in_a_crate_that_has_renamed_dunlin() {
    let mut cluster = TestCluster::new();
    cluster.start("chat", App::for_tests().service(Chat)).await.unwrap();
    cluster.start("shop", App::for_tests()).await.unwrap();
    let shop: Cluster = cluster.node("shop").cluster();
    assert_eq!(ChatClient::double(&shop, &7).await.unwrap(), 14);
}

//! When `onLeave` follows a join that has failed.

use serde_json::{Value, json};

use crate::rig::{app, ask, join, pass, until, user};

const TABLE: &str = "state = { players: new Map(), left: [] };
    sync = { players: () => [...this.state.players.keys()], left: () => this.state.left };
    messages = { left: () => this.state.left };
    onJoin({ userId }, { fault }) {
        if (fault === 'early') throw new ApiError(403, 'wrong password');
        if (fault === 'result') return { ratio: 0 / 0 };
        this.state.players.set(userId, (this.state.players.get(userId) ?? 0) + 1);
        if (fault === 'late') throw new Error('no name');
        if (fault === 'awaited') return this.listRooms('Game').then(() => Promise.reject(new Error('no bag')));
        if (fault === 'slow') return this.stall();
    }
    async stall() { for (let round = 0; round < 3; round++) await this.call('Clock.wait').catch(() => {}) }
    onLeave({ userId }, why) {
        if (why !== 'replaced') this.state.players.delete(userId);
        this.state.left.push(`${userId} ${why}`);
    }";

struct Clock;

#[dunlin::service]
impl Clock {
    #[request]
    async fn wait(&self) -> dunlin::Result<()> {
        pass(4).await;
        Ok(())
    }
}

fn with_fault(fault: &str) -> Value {
    json!({ "room": "a", "fault": fault })
}

#[tokio::test(start_paused = true)]
async fn on_leave_follows_a_failed_join_that_has_changed_the_state_or_returned() {
    let app = app(TABLE);
    let ann = join(&app, "ann", "a").await;

    for (fault, code) in [("early", 403), ("late", 500), ("awaited", 500), ("result", 500)] {
        let client = app.connect_with(user(fault)).await.unwrap();
        assert_eq!(ask(&client, "join", with_fault(fault)).await, code, "{fault}");
    }

    let view = until(&mut ann.sync("Game.join", "a"), |_| true).await;
    let left = ["late failed", "awaited failed", "result failed"];
    assert_eq!(view, json!({ "players": ["ann"], "left": left }));
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_repeated_join_fails_stays() {
    let app = app(TABLE);
    let ann = join(&app, "ann", "a").await;

    assert_eq!(ask(&ann, "join", with_fault("late")).await, 500);
    assert_eq!(ask(&ann, "left", ()).await, json!([]));
}

#[tokio::test(start_paused = true)]
async fn a_quiet_room_cleans_up_after_a_join_that_has_timed_out() {
    let app = app(TABLE).service(Clock);
    let ann = join(&app, "ann", "a").await;
    let mut view = ann.sync("Game.join", "a");
    until(&mut view, |_| true).await;

    let bob = app.connect_with(user("bob")).await.unwrap();
    bob.request::<Value>("Game.join", with_fault("slow")).await.unwrap_err();

    let cleaned = until(&mut view, |view| view["left"] != json!([])).await;
    assert_eq!(cleaned, json!({ "players": ["ann"], "left": ["bob failed"] }));
}

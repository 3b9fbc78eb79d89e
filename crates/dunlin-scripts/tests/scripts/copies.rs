//! The engines keep copies of a room's clients and timers. A script must never notice that.

use dunlin::{Claims, Session};
use serde_json::json;

use crate::rig::{app, ask, join, pass};

#[tokio::test(start_paused = true)]
async fn the_clients_follow_joins_claims_and_leaves_whatever_a_script_does_to_its_list() {
    let members = "messages = { list: () => {
        this.clients.length = 0;
        return this.clients.map((client) => [client.userId, client.claims.role ?? null]).sort() } }";
    let app = app(members).route("Gate.promote", |session: Session| async move {
        session.set(Claims::from(json!({ "role": "host" }).as_object().unwrap().clone()));
        Ok(())
    });
    let ann = join(&app, "ann", "a").await;
    for _ in 0..3 {
        assert_eq!(ask(&ann, "list", ()).await, json!([["ann", null]]));
    }

    let bob = join(&app, "bob", "a").await;
    assert_eq!(ask(&ann, "list", ()).await, json!([["ann", null], ["bob", null]]));
    bob.request::<()>("Gate.promote", ()).await.unwrap();
    assert_eq!(ask(&ann, "list", ()).await, json!([["ann", null], ["bob", "host"]]));

    bob.close().await;
    pass(1).await;
    assert_eq!(ask(&ann, "list", ()).await, json!([["ann", null]]));
}

#[tokio::test(start_paused = true)]
async fn one_handler_sets_reads_and_cancels_many_timers_up_to_their_limits() {
    let app = app("state = { fired: [] }; timers = { t: (at) => { this.state.fired.push(at) } };
        fails(work) { try { work() } catch { return true } return false }
        messages = { fired: () => this.state.fired, set: () => {
            for (let at = 0; at < 64; at++) this.setTimer(`t:${at}`, 1000, at);
            const isFull = this.fails(() => this.setTimer('t:more', 1000));
            const canceled = Array.from({ length: 61 }, (_, at) => this.cancelTimer(`t:${at + 2}`));
            const again = [this.cancelTimer('t:2'), this.dueTime('t:2') ?? null];
            const due = this.setTimer('t:0', 2000, 'replaced');
            const isDue = Math.abs(this.dueTime('t:0') - due) < 50 && Math.abs(due - this.time - 2000) < 50;
            const isTooLarge = this.fails(() => this.setTimer('t:large', 1000, 'é'.repeat(300_000)));
            return [isFull, canceled.every(Boolean), again, isDue, isTooLarge] } }");
    let ann = join(&app, "ann", "a").await;

    assert_eq!(ask(&ann, "set", ()).await, json!([true, true, [false, null], true, true]));
    pass(3).await;
    assert_eq!(ask(&ann, "fired", ()).await, json!([1, 63, "replaced"]));
}

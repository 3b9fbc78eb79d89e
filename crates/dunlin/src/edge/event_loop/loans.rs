//! Lends connections to a mounted web app, and takes them back. `edge/loan.rs` is the borrower's side.

use std::any::Any;

use bytes::Bytes;
use dunlin_wire::Millis;

use super::super::SlotKey;
use super::super::agent::Agent;
use super::super::loan::{LentConnection, Property};
use super::super::net::Net;
use super::EventLoop;
use super::table::Slot;

impl<N: Net> EventLoop<N> {
    /// Removes a connection whose agent has read a request for the web app, and passes it on.
    #[cold]
    pub(super) fn lend(&mut self, key: SlotKey) {
        let Some(Slot { conn: Some(mut conn), permit, agent, .. }) = self.table.remove(key) else { return };
        self.net.deregister(&mut conn);
        self.loans += 1;

        let input = Bytes::from(agent.into_lent_input()).into();
        let property = Property { conn: Box::new(conn), permit, keep_alive: None, input };
        let loan = LentConnection::new(property, self.shard.clone());
        if let Some(borrower) = &self.shard.edge.web_app {
            borrower(loan);
        }
    }

    /// Continues with a returned connection. `None` stands for one that the borrower has aborted.
    #[cold]
    pub(super) fn end_loan(&mut self, property: Option<Box<Property>>, now: Millis) {
        self.loans -= 1;
        let Some(property) = property else { return self.shard.stats.connections_closed.add(1) };
        let Property { conn, permit, keep_alive, mut input } = *property;
        // The downcast can't fail, because the connection came from this shard.
        let Ok(conn) = (conn as Box<dyn Any>).downcast::<N::Conn>() else { return };

        let key = self.table.insert(Slot::new(*conn, permit, Agent::new(now, &self.shard.app)));
        if !self.register(key, None) {
            return;
        }
        self.run_agent(key, now, |agent, ctx| agent.continue_after_loan(keep_alive, ctx));
        self.drain_connection(key, now);
        if !input.is_empty() {
            self.run_agent(key, now, |agent, ctx| agent.handle_bytes(&mut input, ctx));
        }

        // TLS may have input that no event announces.
        if let Some(slot) = self.table.get_mut(key) {
            slot.queue_read(key, &mut self.churn_queue);
        }
    }
}

//! Idle connections: reuse, limits and timeouts.

use std::hash::Hash;
use std::time::Instant;

use super::{Actions, ConnId, Phase, Pool, Reuse, WaiterId};
use crate::config::{MaxIdlePerHost, ReuseOrder};
use crate::stats::CloseCause;

impl<K: Hash + Eq + Clone> Pool<K> {
    /// Takes a connection that can serve a request, and starts its exchange.
    pub(super) fn take_idle(
        &mut self,
        now: Instant,
        host: usize,
        is_preferred: &dyn Fn(ConnId) -> bool,
        actions: &mut Actions,
    ) -> Option<(ConnId, Reuse)> {
        loop {
            let id = self.pick(host, is_preferred)?;
            let conn = self.conns.get(id)?;
            if let Some(cause) = conn.overdue(now, self.config.idle_timeout) {
                self.retire(id, cause, actions);
                continue;
            }

            let idle_since = conn.idle_since;
            self.begin_exchange(id);
            return Some((id, Reuse { is_reused: true, idle_since }));
        }
    }

    /// Picks the next idle HTTP/1 connection in the configured order, or else the oldest HTTP/2 connection
    /// with a free stream. Prefers connections that satisfy `is_preferred`, and uses others only when no slot
    /// is free.
    fn pick(&self, host: usize, is_preferred: &dyn Fn(ConnId) -> bool) -> Option<ConnId> {
        let state = self.hosts.get(host)?;
        let is_newest_first = self.config.reuse_order == ReuseOrder::NewestFirst;
        let next = |is_eligible: &dyn Fn(ConnId) -> bool| {
            let mut idle = state.idle.iter().copied();
            if is_newest_first { idle.rfind(|id| is_eligible(*id)) } else { idle.find(|id| is_eligible(*id)) }
        };

        let preferred = next(is_preferred);
        let idle = preferred.or_else(|| if self.has_free_slot(host) { None } else { next(&|_| true) });
        idle.or_else(|| state.shared.iter().copied().find(|id| self.has_room(*id)))
    }

    fn has_room(&self, id: ConnId) -> bool {
        self.conns.get(id).is_some_and(|conn| {
            let most = conn.streams_max.unwrap_or(1);
            conn.phase == Phase::Open && conn.retired.is_none() && conn.exchanges < most
        })
    }

    /// Hands a connection to waiting requests, or keeps it idle if there are none. `Err` means that it must
    /// be closed.
    pub(super) fn keep(&mut self, now: Instant, id: ConnId, actions: &mut Actions) -> Result<(), CloseCause> {
        if !self.config.keeps_alive {
            return Err(CloseCause::KeepAlivesDisabled);
        }
        if !self.config.keeps_idle() {
            return Err(CloseCause::MaxIdlePerHost);
        }
        if let Some(conn) = self.conns.get_mut(id) {
            conn.is_used = true;
        }
        self.serve_waiters(id, actions);
        let Some(conn) = self.conns.get(id) else { return Ok(()) };
        if conn.exchanges > 0 {
            return Ok(());
        }

        if self.is_closing_idle {
            return Err(CloseCause::CloseIdle);
        }
        let state = self.hosts.get(conn.host);
        if state.is_some_and(|state| state.stats.idle >= self.idle_max_of_host()) {
            return Err(CloseCause::MaxIdlePerHost);
        }

        self.mark_idle(now, id);
        if self.idle.len() > self.idle_max()
            && let Some((_, oldest)) = self.idle.first()
        {
            self.retire(oldest, CloseCause::MaxIdle, actions);
        }
        Ok(())
    }

    /// Serves waiters from the front of the queue while the connection has capacity.
    pub(super) fn serve_waiters(&mut self, id: ConnId, actions: &mut Actions) {
        while let Some(waiter) = self.next_waiter(id)
            && self.has_room(id)
        {
            let is_reused = self.conns.get(id).is_some_and(|conn| conn.is_used);
            self.deliver(id, waiter, Reuse { is_reused, idle_since: None }, actions);
        }
    }

    fn next_waiter(&self, id: ConnId) -> Option<WaiterId> {
        let host = self.conns.get(id)?.host;
        self.hosts.get(host)?.idle_waiters.first().copied()
    }

    pub(super) fn begin_exchange(&mut self, id: ConnId) {
        self.mark_busy(id);
        if let Some(conn) = self.conns.get_mut(id) {
            conn.exchanges += 1;
            conn.is_used = true;
        }
        self.busy_peak = self.busy_peak.max(self.conns.len() - self.idle.len());
    }

    pub(super) fn idle_max(&self) -> usize {
        match self.config.max_idle {
            Some(max) if self.config.is_max_idle_fixed => max,
            Some(max) => max + self.busy_peak,
            None => usize::MAX,
        }
    }

    pub(super) fn idle_max_of_host(&self) -> usize {
        match self.config.max_idle_per_host {
            MaxIdlePerHost::Never => 0,
            MaxIdlePerHost::AtMost(max) => max,
            MaxIdlePerHost::Unlimited => usize::MAX,
        }
    }

    /// Marks a connection as idle.
    fn mark_idle(&mut self, now: Instant, id: ConnId) {
        let Some(conn) = self.conns.get_mut(id) else { return };
        conn.idle_since = Some(now);
        // The idle timeout usually comes first, which spares each request an update of the set.
        if let Some(at) = conn.ends_at()
            && self.config.idle_timeout.is_none_or(|timeout| at.saturating_duration_since(now) <= timeout)
        {
            self.retire_at.insert((at, id));
        }
        if let Some(state) = self.hosts.get_mut(conn.host) {
            state.stats.idle += 1;
            if conn.streams_max.is_none() {
                state.idle.push_back(id);
            }
        }
        self.idle.push(now, id, &self.conns);
    }

    /// Marks a connection as no longer idle.
    fn mark_busy(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get_mut(id) else { return };
        if conn.idle_since.take().is_none() {
            return;
        }
        if let Some(at) = conn.ends_at() {
            self.retire_at.remove(&(at, id));
        }

        let host = conn.host;
        let is_http1 = conn.streams_max.is_none();
        self.idle.remove_one(&self.conns);

        let Some(state) = self.hosts.get_mut(host) else { return };
        state.stats.idle -= 1;
        if is_http1 {
            if state.idle.front() == Some(&id) {
                state.idle.pop_front();
            } else if let Some(index) = state.idle.iter().rposition(|each| *each == id) {
                state.idle.remove(index);
            }
        }
    }

    /// Removes a connection from all lists from which requests are served.
    pub(super) fn unlist(&mut self, id: ConnId) {
        self.mark_busy(id);
        if let Some(conn) = self.conns.get(id)
            && conn.streams_max.is_some()
            && let Some(state) = self.hosts.get_mut(conn.host)
        {
            state.shared.retain(|each| *each != id);
        }
    }

    /// Closes connections with an expired idle timeout or lifetime.
    pub(super) fn tick(&mut self, now: Instant, actions: &mut Actions) {
        if let Some(timeout) = self.config.idle_timeout {
            while let Some((since, id)) = self.idle.first()
                && now.saturating_duration_since(since) >= timeout
            {
                self.retire(id, CloseCause::IdleTimeout, actions);
            }
        }
        while let Some((at, id)) = self.retire_at.first().copied()
            && at <= now
        {
            let overdue = self.conns.get(id).and_then(|conn| conn.overdue(now, self.config.idle_timeout));
            let cause = overdue.unwrap_or(CloseCause::MaxLifetime);
            self.retire(id, cause, actions);
        }
    }

    /// The next time at which an idle connection expires.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let timeout = self.config.idle_timeout;
        let idle = self.idle.first().and_then(|(since, _)| since.checked_add(timeout?));
        let aged = self.retire_at.first().map(|(at, _)| *at);
        idle.into_iter().chain(aged).min()
    }
}

//! One test for each of the pool's rules.

use super::*;

#[test]
fn connection_that_becomes_idle_serves_the_waiter_with_a_slower_dial_and_the_dial_the_next() {
    let mut rig = Rig::new(config());
    let first = rig.open("a");
    let second = rig.ask("a");
    let slow = rig.dialing[0];
    rig.release(first);
    assert_eq!(rig.conn_of(second), Some(first));
    let third = rig.ask("a");
    rig.dialed(slow, HTTP1);
    assert_eq!(rig.conn_of(third), Some(slow));
    assert_eq!(rig.dialing.len(), 1, "the third request started a dial before");
}

#[test]
fn dial_without_a_waiter_becomes_idle() {
    let mut rig = Rig::new(config());
    let waiter = rig.ask("a");
    rig.step(Event::Cancelled { waiter });
    let conn = rig.dialing[0];
    rig.dialed(conn, HTTP1);
    assert_eq!(rig.total().idle, 1);
    let next = rig.ask("a");
    assert_eq!(rig.conn_of(next), Some(conn));
}

#[test]
fn dial_is_aborted_with_its_request_if_configured_unless_another_request_waits() {
    let abort = || Rig::new(PoolConfig { on_cancel_dial: OnCancelDial::Abort, ..config() });
    let mut rig = abort();
    let waiter = rig.ask("a");
    rig.step(Event::Cancelled { waiter });
    assert_eq!(rig.aborted, [rig.dialing[0]]);

    let mut rig = abort();
    let waiter = rig.ask("a");
    rig.ask("a");
    rig.step(Event::Cancelled { waiter });
    assert_eq!(rig.aborted, []);
}

#[test]
fn requests_beyond_the_limit_are_served_in_order() {
    let mut rig = Rig::limited(1);
    let conn = rig.open("a");
    let waiters: Vec<_> = (0..3).map(|_| rig.ask("a")).collect();
    assert!(rig.dialing.is_empty());
    for waiter in waiters {
        assert_eq!(rig.conn_of(waiter), None);
        rig.release(conn);
        assert_eq!(rig.conn_of(waiter), Some(conn));
    }
    assert_eq!(rig.total().opened, 1);
}

#[test]
fn dial_counts_towards_the_limit() {
    let mut rig = Rig::limited(1);
    rig.ask("a");
    rig.ask("a");
    assert_eq!(rig.dialing.len(), 1);
}

#[test]
fn slot_is_freed_when_the_connection_is_closed() {
    let mut rig = Rig::limited(1);
    let conn = rig.open("a");
    let waiter = rig.ask("a");
    rig.step(Event::Released { conn, reuse: Err(CloseCause::Exchange) });
    assert_eq!(rig.dialing, []);
    rig.finish_closing();
    assert_eq!(rig.dialing.len(), 1);
    let next = rig.dialing[0];
    rig.dialed(next, HTTP1);
    assert_eq!(rig.conn_of(waiter), Some(next));
}

#[test]
fn cancelled_waiter_loses_no_slot() {
    let mut rig = Rig::limited(1);
    let conn = rig.open("a");
    let gone = rig.ask("a");
    let waiter = rig.ask("a");
    rig.step(Event::Cancelled { waiter: gone });
    rig.step(Event::Released { conn, reuse: Err(CloseCause::Exchange) });
    rig.finish_closing();
    let next = rig.dialing[0];
    rig.dialed(next, HTTP1);
    assert_eq!(rig.conn_of(waiter), Some(next));
    assert!(!rig.served.contains_key(&gone));
}

#[test]
fn failed_dial_fails_only_its_waiter_and_frees_its_slot_for_the_next() {
    let mut rig = Rig::limited(1);
    let first = rig.ask("a");
    let second = rig.ask("a");
    let dial = rig.dialing[0];
    rig.dial_failed(dial);
    assert_eq!(rig.served.get(&first), Some(&Served::Failed(dial)));
    let dial = rig.dialing[0];
    rig.dialed(dial, HTTP1);
    assert_eq!(rig.conn_of(second), Some(dial));
}

#[test]
fn hosts_share_neither_connections_nor_limits() {
    let mut rig = Rig::limited(1);
    let conn = rig.open("a");
    rig.release(conn);
    let other = rig.open("b");
    assert_ne!(other, conn);
}

#[test]
fn newest_or_oldest_idle_connection_is_reused_first_as_configured() {
    for (order, expected) in [(ReuseOrder::NewestFirst, 1), (ReuseOrder::OldestFirst, 0)] {
        let mut rig = Rig::new(PoolConfig { reuse_order: order, ..config() });
        let conns = [rig.open("a"), rig.open("a")];
        for conn in conns {
            rig.release(conn);
        }
        let waiter = rig.ask("a");
        assert_eq!(rig.conn_of(waiter), Some(conns[expected]));
    }
}

#[test]
fn request_uses_a_connection_that_is_not_near_only_at_the_limit() {
    let mut rig = Rig::limited(3);
    let conns = [rig.open("a"), rig.open("a")];
    for conn in conns {
        rig.release(conn);
    }
    let near = rig.ask_preferring("a", |id| id == conns[0]);
    assert_eq!(rig.conn_of(near), Some(conns[0]));
    let dialing = rig.ask_preferring("a", |_| false);
    assert_eq!((rig.conn_of(dialing), rig.dialing.len()), (None, 1));
    let far = rig.ask_preferring("a", |_| false);
    assert_eq!(rig.conn_of(far), Some(conns[1]));
}

#[test]
fn idle_limit_of_a_host_closes_the_last_returned_connection() {
    let mut rig = Rig::new(PoolConfig { max_idle_per_host: MaxIdlePerHost::AtMost(2), ..config() });
    let other = rig.open("b");
    let conns = [rig.open("a"), rig.open("a"), rig.open("a")];
    rig.release(other);
    for conn in conns {
        rig.release(conn);
    }
    assert_eq!(rig.closing, [(conns[2], CloseCause::MaxIdlePerHost)]);
    assert_eq!(rig.total().idle, 3);
}

#[test]
fn total_idle_limit_closes_the_oldest_idle_connection() {
    let mut rig = Rig::new(PoolConfig { max_idle: Some(4), ..config() });
    let hosts = ["a", "b", "c", "d", "e"];
    let conns: Vec<_> = hosts.into_iter().map(|host| rig.open(host)).collect();
    for conn in &conns {
        rig.later(1);
        rig.release(*conn);
    }
    assert_eq!(rig.closing, [(conns[0], CloseCause::MaxIdle)]);
}

#[test]
fn pool_without_idle_connections_does_not_reuse_a_connection_for_a_waiter() {
    let mut rig = Rig::new(PoolConfig {
        max_idle_per_host: MaxIdlePerHost::Never,
        max_conns_per_host: NonZeroUsize::new(1),
        ..config()
    });
    let conn = rig.open("a");
    let waiter = rig.ask("a");
    rig.release(conn);
    assert_eq!((rig.conn_of(waiter), rig.closing.len()), (None, 1));
    rig.finish_closing();
    assert_eq!(rig.dialing.len(), 1);
}

#[test]
fn idle_connection_is_closed_exactly_at_its_timeout() {
    let idle_timeout = Some(Duration::from_secs(10));
    let mut rig = Rig::new(PoolConfig { idle_timeout, ..config() });
    let conn = rig.open("a");
    assert_eq!(rig.pool.next_deadline(), None);
    rig.release(conn);
    assert_eq!(rig.pool.next_deadline(), Some(rig.now + Duration::from_secs(10)));
    rig.later(9);
    rig.step(Event::Tick);
    assert_eq!(rig.total().idle, 1);
    rig.later(1);
    rig.step(Event::Tick);
    assert_eq!(rig.closing, [(conn, CloseCause::IdleTimeout)]);
    assert_eq!(rig.pool.next_deadline(), None);
}

#[test]
fn expired_idle_connection_is_not_reused_even_if_the_timer_is_late() {
    let idle_timeout = Some(Duration::from_secs(10));
    let mut rig = Rig::new(PoolConfig { idle_timeout, ..config() });
    let conn = rig.open("a");
    rig.release(conn);
    rig.later(11);
    let waiter = rig.ask("a");
    assert_eq!((rig.conn_of(waiter), rig.closing[0].0), (None, conn));
    assert_eq!(rig.dialing.len(), 1);
}

#[test]
fn connection_at_the_end_of_its_lifetime_is_closed_between_two_requests() {
    let mut rig = Rig::new(config());
    rig.ask("a");
    let conn = rig.dialing[0];
    let retire_at = Some(rig.now + Duration::from_secs(5));
    rig.dialed(conn, Opened { streams_max: None, retire_at });
    rig.later(6);
    assert_eq!(rig.closing, [], "the connection is busy");
    rig.release(conn);
    assert_eq!(rig.closing, [(conn, CloseCause::MaxLifetime)]);
}

#[test]
fn close_idle_keeps_no_connection_until_the_next_request() {
    let mut rig = Rig::new(config());
    let (idle, busy) = (rig.open("a"), rig.open("a"));
    let orphan = rig.ask("b");
    rig.step(Event::Cancelled { waiter: orphan });
    rig.release(idle);
    rig.step(Event::CloseIdle);
    assert_eq!(rig.closing, [(idle, CloseCause::CloseIdle)]);
    assert_eq!(rig.aborted.len(), 1, "a dial without a waiter is aborted");
    rig.release(busy);
    assert_eq!(rig.closing.len(), 2);
    let again = rig.open("a");
    rig.release(again);
    assert_eq!(rig.total().idle, 1);
}

#[test]
fn streams_of_one_connection_serve_all_waiters() {
    let mut rig = Rig::new(config());
    let waiters = [rig.ask("a"), rig.ask("a"), rig.ask("a")];
    let conn = rig.dialing[0];
    rig.dialed(conn, Opened { streams_max: Some(100), retire_at: None });
    assert!(waiters.iter().all(|waiter| rig.conn_of(*waiter) == Some(conn)));
    assert_eq!(rig.dialing.len(), 2, "each request started a dial");
    let more = rig.ask("a");
    assert_eq!(rig.conn_of(more), Some(conn));
    let stats = rig.total();
    assert_eq!((stats.active, stats.dialing), (1, 2));
}

#[test]
fn at_the_stream_limit_a_request_dials_or_waits_as_configured() {
    for (at_limit, dials) in [(Http2AtLimit::Grow, 1), (Http2AtLimit::Wait, 0)] {
        let mut rig = Rig::new(PoolConfig { http2_at_limit: at_limit, ..config() });
        rig.ask("a");
        let conn = rig.dialing[0];
        rig.dialed(conn, Opened { streams_max: Some(1), retire_at: None });
        let waiter = rig.ask("a");
        assert_eq!(rig.dialing.len(), dials);
        rig.release(conn);
        assert_eq!(rig.conn_of(waiter), Some(conn));
    }
}

#[test]
fn waiter_for_a_stream_dials_when_the_connection_is_lost() {
    let mut rig = Rig::new(PoolConfig { http2_at_limit: Http2AtLimit::Wait, ..config() });
    rig.ask("a");
    let conn = rig.dialing[0];
    rig.dialed(conn, Opened { streams_max: Some(1), retire_at: None });
    rig.ask("a");
    rig.step(Event::Closed { conn, cause: CloseCause::Peer });
    assert_eq!(rig.dialing.len(), 1);
}

#[test]
fn higher_stream_limit_serves_waiters() {
    let mut rig = Rig::new(PoolConfig { http2_at_limit: Http2AtLimit::Wait, ..config() });
    rig.ask("a");
    let conn = rig.dialing[0];
    rig.dialed(conn, Opened { streams_max: Some(1), retire_at: None });
    let waiter = rig.ask("a");
    rig.step(Event::StreamsMax { conn, streams_max: 2 });
    assert_eq!(rig.conn_of(waiter), Some(conn));
}

#[test]
fn retired_connection_completes_its_requests_and_gets_no_new_ones() {
    let mut rig = Rig::new(config());
    rig.ask("a");
    let conn = rig.dialing[0];
    rig.dialed(conn, Opened { streams_max: Some(10), retire_at: None });
    rig.step(Event::Retired { conn, cause: CloseCause::Evicted });
    let waiter = rig.ask("a");
    assert_eq!((rig.conn_of(waiter), rig.closing.len()), (None, 0));
    rig.release(conn);
    assert_eq!(rig.closing, [(conn, CloseCause::Evicted)]);
}

#[test]
fn warm_dials_at_most_as_many_connections_as_are_kept() {
    let mut rig = Rig::new(PoolConfig { max_idle_per_host: MaxIdlePerHost::AtMost(3), ..config() });
    rig.step(Event::Warm { key: "a", count: 2 });
    rig.step(Event::Warm { key: "a", count: 10 });
    assert_eq!(rig.dialing.len(), 3);
    for conn in rig.dialing.clone() {
        rig.dialed(conn, HTTP1);
    }
    assert_eq!((rig.total().idle, rig.closing.len()), (3, 0));
}

#[test]
fn request_beyond_the_waiting_limit_is_rejected() {
    let mut rig =
        Rig::new(PoolConfig { waiting_max: 1, max_conns_per_host: NonZeroUsize::new(1), ..config() });
    rig.open("a");
    rig.ask("a");
    let rejected = rig.ask("a");
    assert_eq!(rig.served.get(&rejected), Some(&Served::Rejected));
}

#[test]
fn statistics_of_inactive_hosts_are_dropped_beyond_a_limit() {
    let mut rig = Rig::new(config());
    let names: Vec<&'static str> =
        (0..limits::QUIET_HOSTS_MAX + 10).map(|n| &*n.to_string().leak()).collect();
    for name in names {
        let conn = rig.open(name);
        rig.step(Event::Closed { conn, cause: CloseCause::Peer });
    }
    let (total, hosts) = rig.pool.stats();
    assert_eq!(hosts.len(), limits::QUIET_HOSTS_MAX);
    assert_eq!(total.closed.count(CloseCause::Peer), (limits::QUIET_HOSTS_MAX + 10) as u64);
}

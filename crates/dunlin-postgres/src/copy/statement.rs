//! The statement that adds a batch of rooms and channels, and compares those that the database already has.

use tokio_postgres::Row;
use tokio_postgres::types::Type;

use super::saved::{Channel, Content, Room, Saved};
use crate::error::Failure;
use crate::history::Columns;
use crate::limits::{SAVE_TIME, size_allowance};
use crate::pool::{Pool, bigint};
use crate::rooms::unix_ms;

/// Returns for each room or channel whether it was added, and whether the database had the same content. A
/// channel that has never had an item is replaced. Every change of a channel adds an item, so its last
/// position identifies its content.
const ADD: &str = "WITH room AS (
    SELECT * FROM unnest($15, $16, $17, $18, $19, $20) r (place, service, key, token, value, due_ms)
), added_room AS (
    INSERT INTO dunlin.rooms (service, key, token, number, value) SELECT service, key, token, 0, value FROM room
    ON CONFLICT DO NOTHING RETURNING service, key
), wake_time AS (
    INSERT INTO dunlin.wake_times (service, key, due_ms)
    SELECT service, key, due_ms FROM room JOIN added_room USING (service, key) WHERE due_ms IS NOT NULL
    ON CONFLICT (service, key) DO UPDATE SET due_ms = excluded.due_ms
), channel AS (
    SELECT * FROM unnest($11, $12, $13, $14) c (place, name, last, time_us)
), added_channel AS (
    INSERT INTO dunlin.channels AS c (name, last, time_us) SELECT name, last, time_us FROM channel
    ON CONFLICT (name) DO UPDATE SET last = excluded.last, time_us = excluded.time_us WHERE c.last = 0 AND excluded.last > 0
    RETURNING name
), item AS (
    INSERT INTO dunlin.items (event, body, is_json, uid, id, author, channel, number, time_us, previous_us)
    SELECT * FROM unnest($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) i (event, body, is_json, uid, id, author, channel)
    WHERE i.channel IN (SELECT name FROM added_channel)
)
SELECT place, a.key IS NOT NULL, a.key IS NULL AND (
    SELECT s.value = r.value FROM dunlin.rooms s WHERE s.service = r.service AND s.key = r.key
) IS TRUE FROM room r LEFT JOIN added_room a USING (service, key)
UNION ALL SELECT place, a.name IS NOT NULL, a.name IS NULL AND (
    SELECT s.last = c.last AND (s.time_us = c.time_us OR s.last = 0) FROM dunlin.channels s WHERE s.name = c.name
) IS TRUE FROM channel c LEFT JOIN added_channel a USING (name)
ORDER BY 1";

/// What became of one room or channel.
#[derive(Clone, Copy)]
pub(super) enum Outcome {
    Added,
    /// The database already has the same content.
    Same,
    Different,
}

/// Rooms in columnar form. A place is an index in the batch.
#[derive(Default)]
struct Rooms<'a> {
    places: Vec<i64>,
    services: Vec<&'a str>,
    keys: Vec<&'a [u8]>,
    tokens: Vec<Vec<u8>>,
    values: Vec<&'a [u8]>,
    wake_times_ms: Vec<Option<i64>>,
}

/// Channels in columnar form, each with its last position.
#[derive(Default)]
struct Channels<'a> {
    places: Vec<i64>,
    names: Vec<&'a str>,
    numbers: Vec<i64>,
    times: Vec<i64>,
}

/// The columns of items that [`Columns`] lacks.
#[derive(Default)]
struct Positions<'a> {
    channels: Vec<&'a str>,
    numbers: Vec<i64>,
    times: Vec<i64>,
    previous_times: Vec<i64>,
}

/// Adds the rooms and channels that the database lacks, and returns the outcomes in the batch's order.
pub(super) async fn add(pool: &Pool, batch: &[Saved]) -> Result<Vec<Outcome>, Failure> {
    let mut rooms = Rooms::default();
    let mut channels = Channels::default();
    let mut positions = Positions::default();
    let mut items = Vec::new();
    for (place, saved) in (0..).zip(batch) {
        match &saved.content {
            Content::Room(room) => rooms.push(place, saved, room),
            Content::Channel(channel) => {
                channels.push(place, channel);
                positions.extend(channel);
                items.extend(channel.items.iter().map(|published| &published.item));
            }
        }
    }

    let columns = Columns::of(items.into_iter());
    let parameters = columns.and(&[
        (&positions.channels, Type::TEXT_ARRAY),
        (&positions.numbers, Type::INT8_ARRAY),
        (&positions.times, Type::INT8_ARRAY),
        (&positions.previous_times, Type::INT8_ARRAY),
        (&channels.places, Type::INT8_ARRAY),
        (&channels.names, Type::TEXT_ARRAY),
        (&channels.numbers, Type::INT8_ARRAY),
        (&channels.times, Type::INT8_ARRAY),
        (&rooms.places, Type::INT8_ARRAY),
        (&rooms.services, Type::TEXT_ARRAY),
        (&rooms.keys, Type::BYTEA_ARRAY),
        (&rooms.tokens, Type::BYTEA_ARRAY),
        (&rooms.values, Type::BYTEA_ARRAY),
        (&rooms.wake_times_ms, Type::INT8_ARRAY),
    ]);

    let time = SAVE_TIME + size_allowance(batch.iter().map(|saved| saved.len).sum());
    pool.query(time, ADD, &parameters).await?.iter().map(outcome).collect()
}

fn outcome(row: &Row) -> Result<Outcome, Failure> {
    let is_added: bool = row.try_get(1)?;
    let is_same: bool = row.try_get(2)?;
    Ok(match (is_added, is_same) {
        (true, _) => Outcome::Added,
        (false, true) => Outcome::Same,
        (false, false) => Outcome::Different,
    })
}

impl<'a> Rooms<'a> {
    fn push(&mut self, place: i64, saved: &'a Saved, room: &'a Room) {
        let (service, key) = &saved.name;
        self.places.push(place);
        self.services.push(service);
        self.keys.push(key.as_bytes());
        self.tokens.push(room.token.to_bytes().to_vec());
        self.values.push(&room.value);
        self.wake_times_ms.push(room.wake_at.map(unix_ms));
    }
}

impl<'a> Channels<'a> {
    fn push(&mut self, place: i64, channel: &'a Channel) {
        let newest = channel.items.last().map_or(channel.before, |published| published.position);
        self.places.push(place);
        self.names.push(&channel.name);
        self.numbers.push(bigint(channel.before.number + channel.items.len() as u64));
        self.times.push(bigint(newest.time_us));
    }
}

impl<'a> Positions<'a> {
    fn extend(&mut self, channel: &'a Channel) {
        let mut previous_us = channel.before.time_us;
        for (number, published) in (channel.before.number + 1..).zip(&channel.items) {
            self.channels.push(&channel.name);
            self.numbers.push(bigint(number));
            self.times.push(bigint(published.position.time_us));
            self.previous_times.push(bigint(previous_us));
            previous_us = published.position.time_us;
        }
    }
}

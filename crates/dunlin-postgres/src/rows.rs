//! Builds pages from the rows of `dunlin.read_before` and `dunlin.read_after`. Does no I/O.
//!
//! Manually deleted rows read as erased items. The row after such a gap records the exact timestamp of the
//! last missing row. The others are assigned the preceding microseconds, so every read yields the same
//! positions.

use bytes::Bytes;
use dunlin_channels::{Body, Item, Position, Published, StoredPage};
use tokio_postgres::Row;

use crate::error::Failure;

pub(crate) struct Rows {
    /// Oldest first, each with the position before it.
    items: Vec<(Position, Published)>,
    /// The position before a later item, which may not exist yet.
    end: Position,
}

impl Rows {
    /// `None`: the channel does not exist.
    pub(crate) fn read(rows: &[Row]) -> Result<Option<Self>, Failure> {
        let Some((end, items)) = rows.split_last() else { return Ok(None) };
        let items =
            items.iter().map(|row| Ok((before(row)?, published(row)?))).collect::<Result<_, Failure>>()?;
        Ok(Some(Self { items, end: before(end)? }))
    }

    /// The first run of consecutive items.
    pub(crate) fn first_page(self) -> StoredPage {
        let before = self.items.first().map_or(self.end, |(before, _)| *before);
        let items = self.items.into_iter().map(|(_, item)| item).zip(before.number + 1..);
        let items = items.take_while(|(item, number)| item.position.number == *number);
        StoredPage::new(before, items.map(|(item, _)| item).collect())
    }

    /// The last `count_max` items with numbers below `below`.
    pub(crate) fn last_page(self, below: u64, count_max: usize) -> StoredPage {
        let back = |from: Position, count: u64| Position {
            number: from.number - count,
            time_us: from.time_us.saturating_sub(count),
        };

        // Items are collected newest first, and `edge` is the position before those collected so far.
        let mut edge = self.end;
        let mut items = Vec::new();
        for (before, item) in self.items.into_iter().rev() {
            edge = back(edge, edge.number.saturating_sub(below.saturating_sub(1)));
            while edge.number > item.position.number && items.len() < count_max {
                items.push(Published::erased(edge));
                edge = back(edge, 1);
            }
            if edge.number <= item.position.number {
                edge = item.position;
            }

            if items.len() == count_max {
                break;
            }
            edge = before;
            items.push(item);
        }

        items.reverse();
        StoredPage::new(edge, items)
    }
}

pub(crate) const fn position(number: i64, time_us: i64) -> Position {
    Position { number: number.unsigned_abs(), time_us: time_us.unsigned_abs() }
}

fn before(row: &Row) -> Result<Position, Failure> {
    Ok(position(row.try_get::<_, i64>(0)?.saturating_sub(1), row.try_get(2)?))
}

fn published(row: &Row) -> Result<Published, Failure> {
    let bytes: &[u8] = row.try_get(5)?;
    // A manually edited row must not stall its channel.
    let is_json: bool = row.try_get(3)?;
    let json = if is_json { serde_json::from_slice(bytes).ok() } else { None };
    let body = json.map_or_else(|| Body::Bytes(Bytes::copy_from_slice(bytes)), Body::Json);
    let mut item = Item::new(row.try_get::<_, &str>(4)?, body);
    item.from = row.try_get::<_, Option<&[u8]>>(6)?.map(|uid| String::from_utf8_lossy(uid).into_owned());
    item.id = row.try_get(7)?;
    Ok(Published::new(position(row.try_get(0)?, row.try_get(1)?), item))
}

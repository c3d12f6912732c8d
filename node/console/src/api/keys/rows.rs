//! One page of a collection as the rows of a table.

use std::fmt;
use std::num::ParseIntError;
use std::str::FromStr;

use axum::http::StatusCode;
use bytes::Bytes;
use kelp_client::ClientError;
use kelp_redis::Reply;
use kelp_wire::{CollectionType, Executed, Revision, Status};
use serde::Serialize;

use super::database::{command, malformed};
use super::{ApiError, Database, JsonBytes};

/// The rows of a page. HSCAN and SSCAN return a small collection at once, with up to 128.
const ROWS_MAX: usize = 100;

/// The elements that are asked for, until their reply is within the limits of a request.
const COUNTS: [usize; 3] = [ROWS_MAX, 10, 1];

/// More than a cell of a table shows. It keeps a page below a few megabytes.
const CELL_BYTES_MAX: usize = 4 << 10;

#[derive(Debug, Serialize)]
pub(super) struct Rows {
    length: u64,
    columns: &'static [&'static str],
    #[serde(rename = "rows")]
    cells: Vec<Vec<Cell>>,
    cursor: Option<String>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(super) enum Cell {
    Whole(JsonBytes),
    Cut { start: JsonBytes, bytes: usize },
}

/// Where a page starts; the cursor is its text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// An index, a rank, a cursor of HSCAN or SSCAN, or the time of a stream entry.
    pub(super) start: u64,
    /// The sequence number of that entry. With an index or a rank, the revision for which that
    /// holds, or 0 for any.
    pub(super) sequence: u64,
    /// The fields of that entry that earlier pages have shown.
    pub(super) skipped: usize,
}

/// The rows of a reply, and the start of the next page.
type Parsed = (Vec<Vec<Bytes>>, Option<Position>);

/// Reads a page; `None` if the key is gone or has another type now. `revision` was read before.
pub(super) async fn read(
    database: &Database,
    key: &Bytes,
    kind: CollectionType,
    position: Position,
    revision: Revision,
) -> Result<Option<Rows>, ApiError> {
    let mut refusal = String::new();
    for count in COUNTS {
        let commands = [length(key, kind), page(key, kind, position, count)];
        let (length, reply) = match database.read(commands).await {
            Ok([Reply::Error(text), _]) if text.starts_with(b"WRONGTYPE") => return Ok(None),
            Ok([Reply::Error(text), _] | [_, Reply::Error(text)]) => {
                refusal = String::from_utf8_lossy(&text).into_owned();
                continue;
            }
            Err(ClientError::Refused {
                status: Status::TooLarge,
                message,
            }) => {
                refusal = message;
                continue;
            }
            Err(error) => return Err(error.into()),
            Ok([Reply::Integer(0), _]) if kind != CollectionType::Stream => return Ok(None),
            Ok([Reply::Integer(length), reply]) => (length.unsigned_abs(), reply),
            Ok(_) => return Err(malformed(Executed::No).into()),
        };
        let parsed = match kind {
            CollectionType::Hash | CollectionType::Set => scanned(kind, &reply),
            CollectionType::Stream => entries(&reply, position, count),
            _ => {
                check_unchanged(database, key, position).await?;
                ranked(kind, &reply, position, length, revision)
            }
        };
        let (rows, next) = parsed.ok_or(malformed(Executed::No))?;
        let cells = |row: &Vec<Bytes>| row.iter().map(|bytes| Cell::of(bytes)).collect();
        return Ok(Some(Rows {
            length,
            columns: columns(kind),
            cells: rows.iter().map(cells).collect(),
            cursor: next.map(|next| next.to_string()),
        }));
    }
    Err(ApiError::bad_request(refusal))
}

/// Call it after the read of a page by index or rank. A change moves the elements, so that the page
/// would skip or repeat some.
async fn check_unchanged(
    database: &Database,
    key: &[u8],
    position: Position,
) -> Result<(), ApiError> {
    if position.sequence == 0 {
        return Ok(());
    }
    let head = database.client.head(key, &database.options).await?;
    if head.is_some_and(|head| head.revision.get() == position.sequence) {
        return Ok(());
    }
    let message = "the key has changed since the previous page, so its items may have moved";
    Err(ApiError::new(StatusCode::CONFLICT, "changed", message))
}

/// The command that counts the elements.
pub(super) fn length(key: &Bytes, kind: CollectionType) -> Vec<Bytes> {
    let name = match kind {
        CollectionType::Hash => "HLEN",
        CollectionType::List => "LLEN",
        CollectionType::Set => "SCARD",
        CollectionType::SortedSet => "ZCARD",
        _ => "XLEN",
    };
    command(name, key, &[])
}

fn columns(kind: CollectionType) -> &'static [&'static str] {
    match kind {
        CollectionType::Hash => &["field", "value"],
        CollectionType::List => &["index", "value"],
        CollectionType::Set => &["member"],
        CollectionType::SortedSet => &["member", "score"],
        _ => &["id", "field", "value"],
    }
}

/// The command that reads `count` elements. A stream is asked for one more, which starts the next
/// page.
fn page(key: &Bytes, kind: CollectionType, position: Position, count: usize) -> Vec<Bytes> {
    let first = position.start.to_string();
    let last = position.start.saturating_add(count as u64 - 1).to_string();
    match kind {
        CollectionType::Hash => command("HSCAN", key, &[&first, "COUNT", &count.to_string()]),
        CollectionType::Set => command("SSCAN", key, &[&first, "COUNT", &count.to_string()]),
        CollectionType::List => command("LRANGE", key, &[&first, &last]),
        CollectionType::SortedSet => command("ZRANGE", key, &[&first, &last, "WITHSCORES"]),
        _ => {
            let id = format!("{first}-{}", position.sequence);
            command(
                "XRANGE",
                key,
                &[&id, "+", "COUNT", &(count + 1).to_string()],
            )
        }
    }
}

/// Reads the reply of HSCAN or SSCAN.
fn scanned(kind: CollectionType, reply: &Reply) -> Option<Parsed> {
    let [cursor, found] = reply.items()?.first_chunk()?;
    let next = Position::of(text(cursor)?)?;
    let rows = texts(found)?;
    let rows = rows.chunks(columns(kind).len()).map(Vec::from).collect();
    Some((rows, (next.start != 0).then_some(next)))
}

/// Reads the reply of LRANGE or ZRANGE.
fn ranked(
    kind: CollectionType,
    reply: &Reply,
    first: Position,
    length: u64,
    revision: Revision,
) -> Option<Parsed> {
    let found = texts(reply)?;
    let rows: Vec<_> = if kind == CollectionType::List {
        let indexed = found.into_iter().zip(first.start..length);
        indexed
            .map(|(value, index)| vec![index.to_string().into(), value])
            .collect()
    } else {
        found.chunks(2).map(Vec::from).collect()
    };
    let next = Position {
        start: first.start.saturating_add(rows.len() as u64),
        sequence: revision.get(),
        skipped: 0,
    };
    Some((rows, (next.start < length).then_some(next)))
}

/// Reads the reply of XRANGE. A page can end within an entry, which may have any number of fields.
fn entries(reply: &Reply, first: Position, count: usize) -> Option<Parsed> {
    let mut rows = Vec::new();
    for (index, entry) in reply.items()?.iter().enumerate() {
        let [id, fields] = entry.items()?.first_chunk()?;
        let (id, (pairs, _)) = (text(id)?, fields.items()?.as_chunks::<2>());
        let own = Position::of(id)?;
        let is_first = (own.start, own.sequence) == (first.start, first.sequence);
        let shown = if is_first { first.skipped } else { 0 };
        for (skipped, [field, value]) in pairs.iter().enumerate().skip(shown) {
            if rows.len() == ROWS_MAX || index == count {
                return Some((rows, Some(Position { skipped, ..own })));
            }
            rows.push(vec![id.clone(), text(field)?.clone(), text(value)?.clone()]);
        }
    }
    Some((rows, None))
}

fn text(reply: &Reply) -> Option<&Bytes> {
    match reply {
        Reply::Bulk(text) => Some(text),
        _ => None,
    }
}

fn texts(reply: &Reply) -> Option<Vec<Bytes>> {
    let items = reply.items()?.iter();
    items.map(|item| text(item).cloned()).collect()
}

impl Cell {
    pub(super) fn of(bytes: &[u8]) -> Self {
        if bytes.len() <= CELL_BYTES_MAX {
            return Self::Whole(JsonBytes::of(bytes));
        }
        let start = &bytes[..CELL_BYTES_MAX];
        // Text stays text if the cut is within a character.
        let end = match str::from_utf8(start) {
            Err(error) if error.error_len().is_none() => error.valid_up_to(),
            _ => start.len(),
        };
        Self::Cut {
            start: JsonBytes::of(&start[..end]),
            bytes: bytes.len(),
        }
    }
}

impl Position {
    pub(super) fn of(text: &[u8]) -> Option<Self> {
        str::from_utf8(text).ok()?.parse().ok()
    }
}

/// Up to three numbers with dashes between them, so a stream id is a position too.
impl FromStr for Position {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut numbers = text.splitn(3, '-');
        Ok(Self {
            start: numbers.next().unwrap_or_default().parse()?,
            sequence: numbers.next().map_or(Ok(0), str::parse)?,
            skipped: numbers.next().map_or(Ok(0), str::parse)?,
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{}-{}-{}",
            self.start, self.sequence, self.skipped
        )
    }
}

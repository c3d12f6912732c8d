//! Prints a collection for `kelp get`, as it was at one revision.
//!
//! Nearly every collection fits one read, which is atomic. A larger one is read in pages, and a page
//! of another revision is an error: a pop between two pages would hide elements of a list.

use bytes::Bytes;
use kelp_client::{
    Client, ClientError, CollectionType, RedisError, RedisValue, RequestOptions, Status,
};
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Failure, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::get::absent;
use super::redis::failure_of;

/// The elements that are asked for, until a reply is within the limits of a request. A million
/// short ones nearly fill a reply.
const PAGE_COUNTS: [usize; 6] = [1 << 20, 1 << 16, 1 << 12, 1 << 8, 1 << 4, 1];

/// The columns of one element.
type Row = Vec<Bytes>;

pub(super) struct Collection<'a> {
    pub(super) client: &'a Client,
    pub(super) options: &'a RequestOptions,
    pub(super) key: &'a [u8],
    pub(super) kind: CollectionType,
}

/// The result of one read.
struct Page {
    /// 0 if the key is gone.
    revision: u64,
    ttl_ms: Option<u64>,
    rows: Vec<Row>,
    /// The index, rank, cursor or id at which the next page starts, if there may be one.
    next: Option<String>,
}

impl Collection<'_> {
    /// One line for each element, with tabs between its columns.
    pub(super) async fn print_lines(&self) -> Result<(), Failure> {
        self.for_each_page(|page| {
            let mut text = String::new();
            for row in page.rows {
                let columns: Vec<_> = row.iter().map(|column| escape(column)).collect();
                text += &(columns.join("\t") + "\n");
            }
            terminal::data(text.as_bytes())
        })
        .await
    }

    pub(super) async fn print_json(&self) -> Result<(), Failure> {
        let (mut is_first, mut gap) = (true, "");
        self.for_each_page(|page| {
            let mut text = String::new();
            if std::mem::take(&mut is_first) {
                let object = json!({
                    "key": JsonBytes::of(self.key),
                    "type": self.kind.name(),
                    "revision": page.revision,
                    "ttl_ms": page.ttl_ms,
                });
                let object = object.to_string();
                text = format!("{},\"items\":[", &object[..object.len() - 1]);
            }
            for row in page.rows {
                let item = match &row[..] {
                    [only] => json!(JsonBytes::of(only)),
                    _ => row
                        .iter()
                        .map(|column| json!(JsonBytes::of(column)))
                        .collect(),
                };
                text += std::mem::replace(&mut gap, ",");
                text += &item.to_string();
            }
            terminal::data(text.as_bytes())
        })
        .await?;
        terminal::line("]}")
    }

    async fn for_each_page(
        &self,
        mut take: impl FnMut(Page) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (mut counts, mut start, mut revision) = (&PAGE_COUNTS[..], None, None);
        loop {
            let mut page = match self.page(start.as_deref(), counts[0]).await {
                Err(error) if counts.len() > 1 && is_too_large(&error) => {
                    counts = &counts[1..];
                    continue;
                }
                result => result.map_err(failure_of)?,
            };
            match *revision.get_or_insert(page.revision) {
                0 => return Err(absent(self.key)),
                first if first != page.revision => return Err(self.changed()),
                _ => {}
            }
            start = page.next.take();
            take(page)?;
            if start.is_none() {
                return Ok(());
            }
        }
    }

    fn changed(&self) -> Failure {
        let text = format!(
            "'{}' is too large for one read and has changed meanwhile; the output is incomplete",
            escape(self.key)
        );
        Failure::refused(text).hint("read a part with `kelp redis`, or a COPY of the key")
    }

    /// Reads up to about `count` elements from `start` on.
    async fn page(&self, start: Option<&str>, count: usize) -> Result<Page, RedisError> {
        let first = start
            .and_then(|start| start.parse().ok())
            .unwrap_or(0_usize);
        let ranks = format!("{first} {}", first.saturating_add(count - 1));
        let cursor = |default| format!("{} COUNT {count}", start.unwrap_or(default));
        // A page of HSCAN or SSCAN ends long before the limit of a reply.
        let is_whole = count == PAGE_COUNTS[0];
        let (command, width) = match self.kind {
            CollectionType::Hash if is_whole => (self.command("HGETALL", ""), 2),
            CollectionType::Set if is_whole => (self.command("SMEMBERS", ""), 1),
            CollectionType::Hash => (self.command("HSCAN", &cursor("0")), 2),
            CollectionType::Set => (self.command("SSCAN", &cursor("0")), 1),
            CollectionType::List => (self.command("LRANGE", &ranks), 1),
            CollectionType::SortedSet => (self.command("ZRANGE", &(ranks + " WITHSCORES")), 2),
            _ => {
                let arguments = format!("{} + COUNT {count}", start.unwrap_or("-"));
                (self.command("XRANGE", &arguments), 0)
            }
        };
        let commands = [
            self.command("KELP.GET", ""),
            self.command("PTTL", ""),
            command,
        ];
        let mut replies = self
            .client
            .commands(commands, self.options)
            .await?
            .into_iter();
        let mut reply = || replies.next().expect("each command has a reply");
        let (state, ttl_ms): (Vec<RedisValue>, i64) =
            (reply().into_typed()?, reply().into_typed()?);
        let rows_of = |items: Vec<Bytes>| items.chunks(width).map(<[Bytes]>::to_vec).collect();
        let (rows, next) = match self.kind {
            CollectionType::Hash | CollectionType::Set if is_whole => {
                (rows_of(reply().into_typed()?), None)
            }
            CollectionType::Hash | CollectionType::Set => {
                let (next, items): (String, _) = reply().into_typed()?;
                (rows_of(items), (next != "0").then_some(next))
            }
            CollectionType::List | CollectionType::SortedSet => {
                let rows: Vec<Row> = rows_of(reply().into_typed()?);
                let next = (rows.len() == count).then(|| (first + count).to_string());
                (rows, next)
            }
            _ => stream_rows(reply().into_typed()?, count),
        };
        let revision = state.into_iter().nth(1).unwrap_or(RedisValue::Null);
        Ok(Page {
            revision: revision.into_typed()?,
            ttl_ms: ttl_ms.try_into().ok(),
            rows,
            next,
        })
    }

    fn command(&self, name: &str, arguments: &str) -> Vec<Vec<u8>> {
        let arguments = arguments.split_whitespace().map(Vec::from);
        [name.into(), self.key.to_vec()]
            .into_iter()
            .chain(arguments)
            .collect()
    }
}

/// The rows of a reply of XRANGE, and the start of the next page.
fn stream_rows(entries: Vec<(String, Vec<Bytes>)>, count: usize) -> (Vec<Row>, Option<String>) {
    let next = entries.get(count - 1).map(|(id, _)| format!("({id}"));
    let rows = entries
        .into_iter()
        .map(|(id, fields)| [vec![id.into()], fields].concat());
    (rows.collect(), next)
}

/// Whether fewer elements may succeed. A command over its work budget has the code `ERR`.
fn is_too_large(error: &RedisError) -> bool {
    match error {
        RedisError::Client(ClientError::Refused { status, .. }) => *status == Status::TooLarge,
        RedisError::Command { code, .. } => code == "ERR",
        _ => false,
    }
}

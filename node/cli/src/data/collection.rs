//! Prints a collection for `kelp get`, page by page.

use bytes::Bytes;
use kelp_client::{Client, CollectionType, Record, RedisError, RequestOptions};
use kelp_command::json_bytes::JsonBytes;
use kelp_command::{Failure, terminal};
use kelp_transfer::record::escape;
use serde_json::json;

use super::redis::failure_of;
use super::ttl::millis;

/// The elements of one read.
const PAGE: usize = 100;

/// The columns of one element.
type Row = Vec<Bytes>;

pub(super) struct Collection<'a> {
    pub(super) client: &'a Client,
    pub(super) options: &'a RequestOptions,
    pub(super) key: &'a [u8],
    pub(super) kind: CollectionType,
}

impl Collection<'_> {
    /// One line for each element, with tabs between its columns.
    pub(super) async fn print_lines(&self) -> Result<(), Failure> {
        self.for_each(|row| {
            let columns: Vec<_> = row.iter().map(|column| escape(column)).collect();
            terminal::line(columns.join("\t"))
        })
        .await
    }

    pub(super) async fn print_json(&self, head: &Record) -> Result<(), Failure> {
        let object = json!({
            "key": JsonBytes::of(self.key),
            "type": self.kind.name(),
            "revision": head.revision.get(),
            "ttl_ms": head.time_left.map(millis),
        });
        let object = object.to_string();
        terminal::data(format!("{},\"items\":[", &object[..object.len() - 1]).as_bytes())?;
        let mut gap = "";
        self.for_each(|row| {
            let item = match &row[..] {
                [only] => json!(JsonBytes::of(only)),
                _ => row
                    .iter()
                    .map(|column| json!(JsonBytes::of(column)))
                    .collect(),
            };
            terminal::data(format!("{}{item}", std::mem::replace(&mut gap, ",")).as_bytes())
        })
        .await?;
        terminal::line("]}")
    }

    async fn for_each(
        &self,
        mut take: impl FnMut(Row) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (mut count, mut cursor) = (0, None);
        loop {
            let (rows, next) = self.page(count, cursor).await.map_err(failure_of)?;
            count += rows.len();
            rows.into_iter().try_for_each(&mut take)?;
            cursor = next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }

    /// The rows after the first `count`, and the cursor of the next page if there may be one.
    async fn page(
        &self,
        count: usize,
        cursor: Option<String>,
    ) -> Result<(Vec<Row>, Option<String>), RedisError> {
        let ranks = format!("{count} {}", count + PAGE - 1);
        let (name, arguments, width) = match self.kind {
            CollectionType::Hash => return self.scan("HSCAN", cursor, 2).await,
            CollectionType::Set => return self.scan("SSCAN", cursor, 1).await,
            CollectionType::List => ("LRANGE", ranks, 1),
            CollectionType::SortedSet => ("ZRANGE", ranks + " WITHSCORES", 2),
            _ => return self.entries(cursor).await,
        };
        let rows = rows_of(&self.read::<Vec<Bytes>>(name, &arguments).await?, width);
        let next = (rows.len() == PAGE).then(String::new);
        Ok((rows, next))
    }

    async fn scan(
        &self,
        name: &str,
        cursor: Option<String>,
        width: usize,
    ) -> Result<(Vec<Row>, Option<String>), RedisError> {
        let arguments = format!("{} COUNT {PAGE}", cursor.as_deref().unwrap_or("0"));
        let (next, items): (String, Vec<Bytes>) = self.read(name, &arguments).await?;
        Ok((rows_of(&items, width), (next != "0").then_some(next)))
    }

    async fn entries(
        &self,
        cursor: Option<String>,
    ) -> Result<(Vec<Row>, Option<String>), RedisError> {
        let arguments = format!("{} + COUNT {PAGE}", cursor.as_deref().unwrap_or("-"));
        let entries: Vec<(String, Vec<Bytes>)> = self.read("XRANGE", &arguments).await?;
        let next = entries.get(PAGE - 1).map(|(id, _)| format!("({id}"));
        let rows = entries
            .into_iter()
            .map(|(id, fields)| [vec![id.into()], fields].concat());
        Ok((rows.collect(), next))
    }

    async fn read<T: kelp_client::FromRedis>(
        &self,
        name: &str,
        arguments: &str,
    ) -> Result<T, RedisError> {
        let words = [name.as_bytes(), self.key].into_iter();
        let words = words.chain(arguments.split(' ').map(str::as_bytes));
        self.client.command_with(words, self.options).await
    }
}

fn rows_of(items: &[Bytes], width: usize) -> Vec<Row> {
    items.chunks(width).map(<[Bytes]>::to_vec).collect()
}

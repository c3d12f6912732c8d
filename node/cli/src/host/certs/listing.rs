//! The tables of the CAs, the certificates of the members and the revocations.

use comfy_table::{Table, presets};
use kelp_server::ports::services::administration::CertsInfo;
use x509_parser::time::ASN1Time;

pub(super) fn tables(info: &CertsInfo) -> String {
    let or_dash = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let cas = info.cas.iter().map(|ca| {
        [
            ca.id.clone(),
            ca.state.clone(),
            date(Some(ca.not_after_ms)),
            ca.subject.clone(),
        ]
    });
    let members = info.members.iter().map(|member| {
        [
            member.node.to_string(),
            or_dash(&member.serial),
            date(member.not_after_ms),
            or_dash(&member.ca),
            member.error.clone().unwrap_or_else(|| "ok".to_owned()),
        ]
    });
    let revoked = info.revoked.iter();
    let revoked = revoked.map(|revoked| [revoked.serial.clone(), date(revoked.not_after_ms)]);
    let removed = info.removed.iter();
    let removed = removed.map(|node| [format!("all of the removed node {node}"), date(None)]);
    let tables = [
        table(["CA", "STATE", "EXPIRES", "SUBJECT"], cas),
        table(["NODE", "SERIAL", "EXPIRES", "CA", "STATE"], members),
        table(["REVOKED", "EXPIRES"], revoked.chain(removed)),
    ];
    tables.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

/// `None` without rows.
fn table<const N: usize>(
    header: [&str; N],
    rows: impl Iterator<Item = [String; N]>,
) -> Option<String> {
    let mut table = Table::new();
    table
        .load_style(presets::NOTHING)
        .set_header(header)
        .add_rows(rows);
    table.column_iter_mut().for_each(|column| {
        column.set_padding((0, 2));
    });
    (!table.is_empty()).then(|| table.trim_fmt() + "\n")
}

/// The day in UTC.
fn date(millis: Option<u64>) -> String {
    let seconds = millis.and_then(|millis| i64::try_from(millis / 1_000).ok());
    let time = seconds.and_then(|seconds| ASN1Time::from_timestamp(seconds).ok());
    time.map_or("-".to_owned(), |time| {
        let (year, month, day) = time.to_datetime().to_calendar_date();
        format!("{year}-{:02}-{day:02}", u8::from(month))
    })
}

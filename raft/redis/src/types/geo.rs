//! The GEO commands. A place is a member of a sorted set whose score is a geohash.

mod grid;
mod polygon;
mod query;
mod search;
mod sphere;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use kelp_wire::RespVersion;

use super::sorted_set::{AddOptions, SortedSet};
use crate::table::commands;
use crate::{Context, Error, Reply, Result, Rules};
use query::Form;
use sphere::Point;

commands! {
    Geo:
    "geoadd" -5 [Write DenyOom] OneKey: Write, Log => geoadd, "3.2.0" "Sets the coordinates of members.";
    "geodist" -4 [ReadOnly] OneKey: Read, View => geodist, "3.2.0" "Returns how far two members are apart.";
    "geohash" -2 [ReadOnly] OneKey: Read, View => geohash, "3.2.0" "Returns the standard geohashes of members.";
    "geopos" -2 [ReadOnly] OneKey: Read, View => geopos, "3.2.0" "Returns the coordinates of members.";
    "georadius" -6 [Write DenyOom; CollectsReads] Found(query::radius_keys): Read Write, LogIfStoring => search::read_or_store(Form::Radius), "3.2.0"
        "Returns or stores the members near a point.";
    "georadius_ro" -6 [ReadOnly] OneKey: Read, View => search::read(Form::Radius), "3.2.10" "Returns the members near a point.";
    "georadiusbymember" -5 [Write DenyOom; CollectsReads] Found(query::radius_keys): Read Write, LogIfStoring => search::read_or_store(Form::RadiusByMember), "3.2.0"
        "Returns or stores the members near a member.";
    "georadiusbymember_ro" -5 [ReadOnly] OneKey: Read, View => search::read(Form::RadiusByMember), "3.2.10"
        "Returns the members near a member.";
    "geosearch" -7 [ReadOnly] OneKey: Read, View => search::read(Form::Search), "6.2.0"
        "Returns the members in a circle, a box or a polygon." { option_rule: (Rules::has_polygon_search, |arguments| query::has_polygon(&arguments[2..])) };
    "geosearchstore" -8 [Write DenyOom; CollectsReads] Range(1, 2, 1): Write Read, Log => search::read_or_store(Form::Search), "6.2.0"
        "Stores the result of GEOSEARCH." { option_rule: (Rules::has_polygon_search, |arguments| query::has_polygon(&arguments[3..])) };
}

/// The work of decoding a geohash and measuring its distance, or of printing a point.
const POINT_WORK: u64 = 128;

fn geoadd(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let (options, places) = AddOptions::parse(&arguments[2..], false);
    if places.is_empty()
        || !places.len().is_multiple_of(3)
        || (options.only_new && options.only_existing)
    {
        return Err(Error::syntax());
    }
    let items = places
        .chunks(3)
        .map(|place| Ok((place[2].clone(), grid::score(query::point(place)?))));
    options.add(context, &arguments[1], &items.collect::<Result<Vec<_>>>()?)
}

fn geodist(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let unit_meters = match &arguments[4..] {
        [] => 1.0,
        [unit] => query::unit_meters(unit)?,
        _ => return Err(Error::syntax()),
    };
    let points = points(context, &arguments[1], &arguments[2..4])?;
    Ok(match points[..] {
        [Some(one), Some(other)] => distance_reply(one.meters_to(other) / unit_meters),
        _ => Reply::Null,
    })
}

fn geohash(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let points = points(context, &arguments[1], &arguments[2..])?.into_iter();
    let texts = points.map(|point| point.map(grid::standard_text));
    Ok(Reply::array(texts.map(Reply::optional)))
}

fn geopos(context: &mut Context<'_>, arguments: &[Bytes]) -> Result<Reply> {
    let points = points(context, &arguments[1], &arguments[2..])?.into_iter();
    let reply = |point| point_reply(point, context.version);
    let replies = points.map(|point| point.map_or(Reply::NullArray, reply));
    Ok(Reply::array(replies))
}

fn points(context: &mut Context<'_>, key: &Bytes, names: &[Bytes]) -> Result<Vec<Option<Point>>> {
    let set = SortedSet::open(context, key)?;
    context.charge(POINT_WORK * names.len() as u64)?;
    names
        .iter()
        .map(|name| Ok(set.score(context, name)?.map(grid::point)))
        .collect()
}

fn distance_reply(distance: f64) -> Reply {
    Reply::bulk(format!("{:.4}", libm::rint(distance * 1e4) / 1e4))
}

fn point_reply(point: Point, version: RespVersion) -> Reply {
    let coordinates = [point.longitude, point.latitude].map(|degrees| {
        let text = format!("{degrees:.17}");
        match version {
            RespVersion::V2 => {
                Reply::bulk(text.trim_end_matches('0').trim_end_matches('.').to_owned())
            }
            RespVersion::V3 => Reply::Double(text.parse().expect("it is a printed number")),
        }
    });
    Reply::Array(coordinates.into())
}

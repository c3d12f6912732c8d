//! The searches: they scan the cells that cover a shape, and keep the members inside it.

use bytes::Bytes;
use kelp_wire::RespVersion;

use super::query::{Area, Form, Options, Query};
use super::{POINT_WORK, distance_reply, grid, point_reply};
use crate::types::sorted_set::{SortedSet, before_score, charge_sort, store};
use crate::{Context, Direction, Reply, Result};

/// The work of comparing a point with one edge of a polygon.
const EDGE_WORK: u64 = 2;

pub(super) fn read(context: &mut Context<'_>, arguments: &[Bytes], form: Form) -> Result<Reply> {
    search(context, arguments, form, false)
}

pub(super) fn read_or_store(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    form: Form,
) -> Result<Reply> {
    search(context, arguments, form, true)
}

fn search(
    context: &mut Context<'_>,
    arguments: &[Bytes],
    form: Form,
    may_store: bool,
) -> Result<Reply> {
    let (source, event) = match form {
        Form::Search if may_store => (&arguments[2], "geosearchstore"),
        _ => (&arguments[1], "georadiusstore"),
    };
    let set = SortedSet::open(context, source)?;
    let query = Query::parse(context, &set, arguments, form, may_store)?;
    let mut places = find(context, &set, &query)?;
    let options = &query.options;
    if let Some(order) = options.order {
        charge_sort(context, places.len())?;
        places.sort_by(|one, other| match order {
            Direction::Forward => one.distance.total_cmp(&other.distance),
            Direction::Reverse => other.distance.total_cmp(&one.distance),
        });
    }
    let places = places.into_iter().take(options.count.unwrap_or(usize::MAX));
    if let Some(key) = &options.destination {
        let items = places.map(|place| {
            let score = if options.stores_distance {
                place.distance
            } else {
                place.score
            };
            (place.name, score)
        });
        return store(context, key, items.collect(), event);
    }
    if !options.has_details() {
        return Ok(Reply::bulks(places.map(|place| place.name)));
    }
    context.charge(3 * POINT_WORK * places.len() as u64)?;
    let details = places.map(|place| place.details(options, context.version));
    Ok(Reply::array(details))
}

fn find(context: &Context<'_>, set: &SortedSet, query: &Query) -> Result<Vec<Place>> {
    let mut places = Vec::new();
    let (cells, edge_count) = match &query.area {
        Area::Around(shape) => (grid::cover(query.center, *shape), 0),
        Area::Polygon(polygon) => (grid::cover_polygon(query.center, polygon), polygon.0.len()),
    };
    for scores in cells {
        let span = before_score(scores.start)..before_score(scores.end);
        for item in set.items(context, span, Direction::Forward) {
            let (name, score) = item?;
            context.charge(POINT_WORK + EDGE_WORK * edge_count as u64)?;
            let point = grid::point(score);
            let meters = match &query.area {
                Area::Around(shape) => shape.measure(query.center, point),
                Area::Polygon(polygon) => polygon
                    .contains(point)
                    .then(|| query.center.meters_to(point)),
            };
            if let Some(meters) = meters {
                places.push(Place {
                    name,
                    score,
                    distance: meters / query.unit_meters,
                });
            }
            if query.options.takes_any && query.options.count == Some(places.len()) {
                return Ok(places);
            }
        }
    }
    Ok(places)
}

struct Place {
    name: Bytes,
    score: f64,
    /// From the center, in the unit of the query.
    distance: f64,
}

impl Place {
    fn details(self, options: &Options, version: RespVersion) -> Reply {
        let details = [
            Some(Reply::Bulk(self.name)),
            options.with_distance.then(|| distance_reply(self.distance)),
            options
                .with_hash
                .then(|| Reply::Integer(grid::hash_of_score(self.score))),
            options
                .with_point
                .then(|| point_reply(grid::point(self.score), version)),
        ];
        Reply::Array(details.into_iter().flatten().collect())
    }
}

//! Geohashes: the map is a grid, and a cell's number interleaves the bits of its column and row.
//!
//! A grid of depth `n` has `2^n` columns and rows. A cell of a coarser grid is a range of scores.
#![expect(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    clippy::cast_sign_loss,
    reason = "a geohash fits a double, and any other score is only required to give some point"
)]

use std::ops::Range;

use bytes::Bytes;

use super::polygon::Polygon;
use super::sphere::{Point, Shape};

/// The depth of scores: 52 bits.
const DEPTH_MAX: u32 = 26;
const LONGITUDE: Axis = Axis { limit: 180.0 };
/// The limit of the Web Mercator projection.
const LATITUDE: Axis = Axis {
    limit: 85.051_128_78,
};
const HALF_EQUATOR_METERS: f64 = 20_037_726.37;

/// Steps east and north to the searched cells. Unsorted results have this order, as in Redis.
const NEIGHBORS: [(i32, i32); 9] = [
    (0, 0),
    (0, 1),
    (0, -1),
    (1, 0),
    (-1, 0),
    (1, 1),
    (-1, 1),
    (1, -1),
    (-1, -1),
];

/// Whether a point is on the map.
pub(super) fn contains(point: Point) -> bool {
    point.longitude.abs() <= LONGITUDE.limit && point.latitude.abs() <= LATITUDE.limit
}

/// The score of a point on the map.
pub(super) fn score(point: Point) -> f64 {
    hash(point, LATITUDE) as f64
}

/// The integer part of a score.
pub(super) fn hash_of_score(score: f64) -> i64 {
    score as i64
}

/// The middle of a score's cell.
pub(super) fn point(score: f64) -> Point {
    let hash = hash_of_score(score).cast_unsigned();
    let even_bits = |bits: u64| {
        (0..32)
            .map(|bit| ((bits >> (2 * bit)) as u32 & 1) << bit)
            .sum()
    };
    Point {
        longitude: LONGITUDE.middle(even_bits(hash >> 1)),
        latitude: LATITUDE.middle(even_bits(hash)),
    }
}

/// The geohash on a map that reaches the poles: ten digits, and a zero as in Redis.
pub(super) fn standard_text(point: Point) -> Bytes {
    const DIGITS: &[u8; 32] = b"0123456789bcdefghjkmnpqrstuvwxyz";
    let hash = hash(point, Axis { limit: 90.0 });
    (1..=10)
        .map(|place| DIGITS[(hash >> (2 * DEPTH_MAX - 5 * place)) as usize % 32])
        .chain(*b"0")
        .collect()
}

/// The scores of up to nine distinct cells that cover a shape.
pub(super) fn cover(center: Point, shape: Shape) -> Vec<Range<f64>> {
    let [east, north] = shape.extent(center);
    let around = |axis, center: f64, extent: f64| Interval {
        axis,
        center,
        bounds: [center - extent, center + extent],
    };
    let columns = around(LONGITUDE, center.longitude, east);
    let rows = around(LATITUDE, center.latitude, north);
    cells(
        &columns,
        &rows,
        depth_around(&columns, &rows, shape.radius()),
    )
}

/// Like `cover`. A polygon can be far wider than the distance of its corners, and need not contain
/// its center.
pub(super) fn cover_polygon(center: Point, polygon: &Polygon) -> Vec<Range<f64>> {
    let columns = Interval::within(
        LONGITUDE,
        center.longitude,
        polygon.bounds(|point| point.longitude),
    );
    let rows = Interval::within(
        LATITUDE,
        center.latitude,
        polygon.bounds(|point| point.latitude),
    );
    let corners = (columns.bounds.into_iter()).flat_map(|longitude| {
        rows.bounds.map(|latitude| Point {
            longitude,
            latitude,
        })
    });
    let radius = corners
        .map(|corner| center.meters_to(corner))
        .fold(0.0, f64::max);
    let mut depth = depth_around(&columns, &rows, radius);
    while depth > 1 && !(columns.is_within_neighbors(depth) && rows.is_within_neighbors(depth)) {
        depth -= 1;
    }
    cells(&columns, &rows, depth)
}

/// The depth that Redis searches.
fn depth_around(columns: &Interval, rows: &Interval, radius: f64) -> u32 {
    let depth = depth_for(radius, rows.center);
    let is_too_fine =
        depth > 1 && (columns.exceeds_neighbors(depth) || rows.exceeds_neighbors(depth));
    depth - u32::from(is_too_fine)
}

fn cells(columns: &Interval, rows: &Interval, depth: u32) -> Vec<Range<f64>> {
    let mut cells = Vec::new();
    for (east, north) in NEIGHBORS {
        let cell = interleave(columns.cell(east, depth), rows.cell(north, depth));
        let is_needed = depth == 1 || (columns.reaches(east, depth) && rows.reaches(north, depth));
        if is_needed && !cells.contains(&cell) {
            cells.push(cell);
        }
    }
    let first_score = |cell: u64| (cell << (2 * (DEPTH_MAX - depth))) as f64;
    cells
        .into_iter()
        .map(|cell| first_score(cell)..first_score(cell + 1))
        .collect()
}

/// A depth whose cells are wider than the radius. Cells are narrower near the poles.
fn depth_for(radius: f64, latitude: f64) -> u32 {
    let doublings =
        (0..32).map(|bit| u32::from(radius * f64::from(1_u32 << bit) < HALF_EQUATOR_METERS));
    let margin = 1 + u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    doublings
        .sum::<u32>()
        .saturating_sub(margin)
        .clamp(1, DEPTH_MAX)
}

fn hash(point: Point, latitude: Axis) -> u64 {
    interleave(
        LONGITUDE.cell(point.longitude, DEPTH_MAX),
        latitude.cell(point.latitude, DEPTH_MAX),
    )
}

fn interleave(column: u32, row: u32) -> u64 {
    let spread = |bits: u32| {
        (0..32)
            .map(|bit| u64::from((bits >> bit) & 1) << (2 * bit))
            .sum::<u64>()
    };
    (spread(column) << 1) | spread(row)
}

/// The degrees from `-limit` to `limit`.
#[derive(Clone, Copy)]
struct Axis {
    limit: f64,
}

impl Axis {
    fn cell(self, degrees: f64, depth: u32) -> u32 {
        ((degrees + self.limit) / (2.0 * self.limit) * f64::from(1 << depth)) as u32
    }

    fn degrees(self, cell: u32, depth: u32) -> Range<f64> {
        let edge = |cell| f64::from(cell) / f64::from(1 << depth) * (2.0 * self.limit) - self.limit;
        edge(cell)..edge(cell.wrapping_add(1))
    }

    fn middle(self, cell: u32) -> f64 {
        let degrees = self.degrees(cell, DEPTH_MAX);
        f64::midpoint(degrees.start, degrees.end).clamp(-self.limit, self.limit)
    }
}

/// The part of an axis that a shape occupies. A `step` is -1, 0 or 1 cells from its center.
struct Interval {
    axis: Axis,
    center: f64,
    bounds: [f64; 2],
}

impl Interval {
    /// Moves the center into the bounds, and off the end of the axis, which is in no cell.
    fn within(axis: Axis, center: f64, bounds: [f64; 2]) -> Self {
        let last = axis.middle((1 << DEPTH_MAX) - 1);
        Self {
            axis,
            center: center.clamp(bounds[0], bounds[1]).min(last),
            bounds,
        }
    }

    fn is_within_neighbors(&self, depth: u32) -> bool {
        let is_near =
            |bound: &f64| self.axis.cell(*bound, depth).abs_diff(self.cell(0, depth)) <= 1;
        self.bounds.iter().all(is_near)
    }

    fn cell(&self, step: i32, depth: u32) -> u32 {
        let cell = self.axis.cell(self.center, depth);
        if step == 0 {
            cell
        } else {
            cell.wrapping_add_signed(step) % (1 << depth)
        }
    }

    fn reaches(&self, step: i32, depth: u32) -> bool {
        let own = self.axis.degrees(self.cell(0, depth), depth);
        match step {
            ..0 => self.bounds[0] <= own.start,
            0 => true,
            1.. => self.bounds[1] >= own.end,
        }
    }

    fn exceeds_neighbors(&self, depth: u32) -> bool {
        let [below, above] = [-1, 1].map(|step| self.axis.degrees(self.cell(step, depth), depth));
        self.bounds[0] < below.start || self.bounds[1] > above.end
    }
}

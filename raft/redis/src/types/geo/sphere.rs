//! Points, distances and shapes on the earth. The functions of `libm` are equal on all platforms.

use libm::{asin, cos, sin, sqrt};

/// The radius that Redis assumes.
const EARTH_METERS: f64 = 6_372_797.560_856;
pub(super) const RADIANS_PER_DEGREE: f64 = std::f64::consts::PI / 180.0;

/// A point in degrees.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Point {
    pub(super) longitude: f64,
    pub(super) latitude: f64,
}

impl Point {
    /// The distance by the haversine formula.
    pub(super) fn meters_to(self, other: Self) -> f64 {
        let [from, to] = [self, other].map(|point| point.longitude * RADIANS_PER_DEGREE);
        let east = sin((to - from) / 2.0);
        let [from, to] = [self, other].map(|point| point.latitude * RADIANS_PER_DEGREE);
        if east == 0.0 {
            return EARTH_METERS * (to - from).abs();
        }
        let north = sin((to - from) / 2.0);
        let haversine = north * north + cos(from) * cos(to) * east * east;
        // For opposite points, rounding could leave the domain of `asin`.
        2.0 * EARTH_METERS * asin(sqrt(haversine.min(1.0)))
    }
}

/// An area around a center, in meters. A box extends equally far to the west and the south.
#[derive(Clone, Copy, Debug)]
pub(super) enum Shape {
    Circle { radius: f64 },
    Box { east: f64, north: f64 },
}

impl Shape {
    /// The distance of `point` from the center, if it is inside.
    pub(super) fn measure(self, center: Point, point: Point) -> Option<f64> {
        let meters = center.meters_to(point);
        let is_inside = match self {
            Self::Circle { radius } => meters <= radius,
            Self::Box { east, north } => {
                let corner = Point {
                    latitude: point.latitude,
                    ..center
                };
                corner.meters_to(center) <= north && point.meters_to(corner) <= east
            }
        };
        is_inside.then_some(meters)
    }

    /// The radius of a circle around it.
    pub(super) fn radius(self) -> f64 {
        match self {
            Self::Circle { radius } => radius,
            Self::Box { east, north } => sqrt(east * east + north * north),
        }
    }

    /// How many degrees of longitude and of latitude it extends from the center.
    pub(super) fn extent(self, center: Point) -> [f64; 2] {
        let (east, north) = match self {
            Self::Circle { radius } => (radius, radius),
            Self::Box { east, north } => (east, north),
        };
        let north = north / EARTH_METERS / RADIANS_PER_DEGREE;
        let narrowest = cos((center.latitude.abs() + north) * RADIANS_PER_DEGREE);
        [east / EARTH_METERS / narrowest / RADIANS_PER_DEGREE, north]
    }
}

//! The area of BYPOLYGON. As in Valkey, its edges are straight in degrees, so none crosses the
//! 180th meridian.

use libm::{atan2, cos, sin, sqrt};

use super::sphere::{Point, RADIANS_PER_DEGREE};

/// At least three vertices.
pub(super) struct Polygon(pub(super) Vec<Point>);

impl Polygon {
    /// The mean of the vertices on the globe, from which distances are measured.
    pub(super) fn center(&self) -> Point {
        let [mut x, mut y, mut z] = [0.0; 3];
        for vertex in &self.0 {
            let longitude = vertex.longitude * RADIANS_PER_DEGREE;
            let latitude = vertex.latitude * RADIANS_PER_DEGREE;
            x += cos(latitude) * cos(longitude);
            y += cos(latitude) * sin(longitude);
            z += sin(latitude);
        }
        Point {
            longitude: atan2(y, x) / RADIANS_PER_DEGREE,
            latitude: atan2(z, sqrt(x * x + y * y)) / RADIANS_PER_DEGREE,
        }
    }

    /// The lowest and the highest value of a coordinate.
    pub(super) fn bounds(&self, coordinate: fn(&Point) -> f64) -> [f64; 2] {
        let values = self.0.iter().map(coordinate);
        [
            values.clone().fold(f64::INFINITY, f64::min),
            values.fold(f64::NEG_INFINITY, f64::max),
        ]
    }

    /// Whether a line from `point` to the east crosses an odd number of edges.
    pub(super) fn contains(&self, point: Point) -> bool {
        let previous = self.0.last().into_iter().chain(&self.0);
        let crossed = self.0.iter().zip(previous).filter(|(from, to)| {
            let (east, north) = (to.longitude - from.longitude, to.latitude - from.latitude);
            (from.latitude > point.latitude) != (to.latitude > point.latitude)
                && point.longitude
                    < east * (point.latitude - from.latitude) / north + from.longitude
        });
        crossed.count() % 2 == 1
    }
}

//! Polygons on the map, whose sides are straight in longitude and latitude.

use super::code::{Area, EARTH_RADIUS, Point, degrees, radians};

/// A polygon by its corners. The last one is joined to the first.
#[derive(Clone, Debug)]
pub(super) struct Polygon {
    corners: Vec<Point>,
    bounds: Area,
}

impl Polygon {
    /// Corners that a polygon has at least.
    pub(super) const CORNERS_MIN: usize = 3;

    /// A polygon of at least `CORNERS_MIN` corners.
    pub(super) fn new(corners: Vec<Point>) -> Polygon {
        let start = Area { west: f64::MAX, east: f64::MIN, south: f64::MAX, north: f64::MIN };
        let bounds = corners.iter().fold(start, |bounds, corner| Area {
            west: bounds.west.min(corner.longitude),
            east: bounds.east.max(corner.longitude),
            south: bounds.south.min(corner.latitude),
            north: bounds.north.max(corner.latitude),
        });
        Polygon { corners, bounds }
    }

    /// The mean of the corners on the globe: distances are measured from there, as in Valkey.
    pub(super) fn centre(&self) -> Point {
        let (mut x, mut y, mut z) = (0.0, 0.0, 0.0);
        for corner in &self.corners {
            let (longitude, latitude) = (radians(corner.longitude), radians(corner.latitude));
            x += latitude.cos() * longitude.cos();
            y += latitude.cos() * longitude.sin();
            z += latitude.sin();
        }
        Point { longitude: degrees(y.atan2(x)), latitude: degrees(z.atan2(x.hypot(y))) }
    }

    /// Returns the centre of the polygon's bounding box, and the box's width and height in meters.
    pub(super) fn bounding_box(&self) -> (Point, f64, f64) {
        let Area { west, east, south, north } = self.bounds;
        let centre = Point { longitude: f64::midpoint(west, east), latitude: f64::midpoint(south, north) };
        // Meridians are the furthest apart where the box is nearest to the equator.
        let widest = if south <= 0.0 && north >= 0.0 { 0.0 } else { south.abs().min(north.abs()) };
        let width = EARTH_RADIUS * radians(east - west) * radians(widest).cos();
        (centre, width, EARTH_RADIUS * radians(north - south))
    }

    /// True if the point is inside the polygon: a line from it to the east crosses an odd number of sides.
    pub(super) fn holds(&self, point: Point) -> bool {
        let Area { west, east, south, north } = self.bounds;
        let (x, y) = (point.longitude, point.latitude);
        if x < west || x > east || y < south || y > north {
            return false;
        }
        let next = self.corners.iter().cycle().skip(1);
        let crossed = self.corners.iter().zip(next).filter(|(from, to)| {
            let at = (y - from.latitude) / (to.latitude - from.latitude);
            (from.latitude > y) != (to.latitude > y)
                && x < from.longitude + at * (to.longitude - from.longitude)
        });
        crossed.count() % 2 == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bays_are_outside() {
        // A square with a bay that comes from the north.
        let corners = [(0.0, 0.0), (4.0, 0.0), (4.0, 4.0), (3.0, 4.0), (2.0, 1.0), (1.0, 4.0), (0.0, 4.0)];
        let point = |(longitude, latitude)| Point { longitude, latitude };
        let polygon = Polygon::new(corners.map(point).to_vec());
        for inside in [(0.5, 0.5), (0.5, 3.9), (3.5, 3.9), (2.0, 0.9)] {
            assert!(polygon.holds(point(inside)), "{inside:?}");
        }
        for outside in [(2.0, 1.1), (2.0, 3.9), (-0.1, 2.0), (4.1, 2.0), (2.0, -0.1), (2.0, 4.1)] {
            assert!(!polygon.holds(point(outside)), "{outside:?}");
        }
    }
}

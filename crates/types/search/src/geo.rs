//! Coordinates of GEO fields. A point is indexed as one number that grows with its latitude.

use crate::words::parse;
use std::ops::RangeInclusive;

/// Radius of the earth and greatest latitude, as in Redis.
const EARTH_METERS: f64 = 6_372_797.560_856;
const LATITUDE_MAX: f64 = 85.051_128_78;
/// Cells of the grid in each direction.
const CELLS: f64 = (1u32 << 26) as f64;

/// Units of distances, in meters.
pub(crate) const UNITS: &[(&str, f64)] = &[("m", 1.0), ("km", 1000.0), ("ft", 0.3048), ("mi", 1609.34)];

/// A point on the earth, in degrees.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GeoPoint {
    pub(crate) longitude: f64,
    pub(crate) latitude: f64,
}

fn cell(degrees: f64, most: f64) -> f64 {
    ((degrees + most) / (2.0 * most) * CELLS).floor().clamp(0.0, CELLS - 1.0)
}

impl GeoPoint {
    pub(crate) fn new(longitude: f64, latitude: f64) -> Option<GeoPoint> {
        (longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX)
            .then_some(GeoPoint { longitude, latitude })
    }

    /// Parses `longitude,latitude`; a blank may stand for the comma.
    pub(crate) fn parse(text: &[u8]) -> Option<GeoPoint> {
        let mut parts = text.split(|byte| b", ".contains(byte)).filter(|part| !part.is_empty());
        GeoPoint::new(parse(parts.next()?)?, parse(parts.next()?)?).filter(|_| parts.next().is_none())
    }

    /// Returns the number of the point's cell.
    pub(crate) fn encode(self) -> f64 {
        cell(self.latitude, LATITUDE_MAX) * CELLS + cell(self.longitude, 180.0)
    }

    /// Returns the center of a cell.
    pub(crate) fn decode(number: f64) -> GeoPoint {
        let degrees = |cell: f64, most: f64| (cell + 0.5) / CELLS * 2.0 * most - most;
        let row = (number / CELLS).floor();
        GeoPoint { longitude: degrees(number - row * CELLS, 180.0), latitude: degrees(row, LATITUDE_MAX) }
    }

    /// Returns the numbers of all cells whose latitude is within this distance.
    pub(crate) fn band(self, meters: f64) -> RangeInclusive<f64> {
        let degrees = (meters / EARTH_METERS).to_degrees();
        cell(self.latitude - degrees, LATITUDE_MAX) * CELLS
            ..=(cell(self.latitude + degrees, LATITUDE_MAX) + 1.0) * CELLS
    }

    /// Returns the great-circle distance in meters.
    pub(crate) fn distance(self, other: GeoPoint) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let narrowing = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let sum = haversine(other.latitude - self.latitude)
            + narrowing * haversine(other.longitude - self.longitude);
        2.0 * EARTH_METERS * sum.sqrt().min(1.0).asin()
    }
}

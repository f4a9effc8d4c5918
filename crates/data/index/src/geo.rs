//! Points and circles on the earth.
//!
//! A point's index key is its row, a band of latitudes, followed by its longitude. So a circle
//! covers one or two ranges of keys in each of its rows.

use crate::bytes::{named, parse_float};
use crate::error::{Result, invalid};
use std::ops::RangeInclusive;

/// In meters, as for Redis' GEO commands.
const EARTH_RADIUS: f64 = 6_372_797.560_856;
const LATITUDE_MAX: f64 = 85.051_128_78;
/// A row is about 7 km high.
const ROWS_PER_DEGREE: f64 = 16.0;
const UNITS: [(&str, (&str, f64)); 4] =
    [("m", ("m", 1.0)), ("km", ("km", 1e3)), ("ft", ("ft", 0.3048)), ("mi", ("mi", 1609.34))];

/// A point on the earth, in degrees.
#[derive(Debug, Clone, Copy)]
pub struct Point {
    /// East is positive.
    pub longitude: f64,
    /// North is positive.
    pub latitude: f64,
}

impl Point {
    /// Parses `longitude,latitude`. A space may stand for the comma.
    pub(crate) fn parse(text: &[u8]) -> Option<Point> {
        let text = text.trim_ascii();
        let at = text.iter().position(|&byte| byte == b',' || byte == b' ')?;
        let rest = text[at..].trim_ascii();
        let longitude = parse_float(&text[..at])?;
        let latitude = parse_float(rest.strip_prefix(b",").unwrap_or(rest).trim_ascii())?;
        let is_valid = longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX;
        is_valid.then_some(Point { longitude, latitude })
    }

    /// The distance along the surface.
    pub fn meters_to(self, other: Point) -> f64 {
        EARTH_RADIUS * self.angle_to(other)
    }

    /// The angle at the center of the earth in radians, by the haversine formula.
    fn angle_to(self, other: Point) -> f64 {
        let (from, to) = (self.latitude.to_radians(), other.latitude.to_radians());
        let north = ((to - from) / 2.0).sin();
        let east = ((other.longitude - self.longitude).to_radians() / 2.0).sin();
        let haversine = north * north + from.cos() * to.cos() * east * east;
        2.0 * haversine.sqrt().clamp(0.0, 1.0).asin()
    }

    pub(crate) fn key(self) -> u64 {
        row(self.latitude) << 32 | column(self.longitude)
    }
}

fn row(latitude: f64) -> u64 {
    ((latitude.clamp(-90.0, 90.0) + 90.0) * ROWS_PER_DEGREE) as u64
}

fn column(longitude: f64) -> u64 {
    ((longitude.clamp(-180.0, 180.0) + 180.0) * 1e7) as u64
}

#[derive(Debug, Clone)]
pub(crate) struct Circle {
    pub(crate) center: Point,
    /// In `unit`.
    pub(crate) radius: f64,
    pub(crate) unit: &'static str,
    /// The radius as an angle at the center of the earth, in radians.
    angle: f64,
}

impl Circle {
    pub(crate) fn new(longitude: f64, latitude: f64, radius: f64, unit: &[u8]) -> Result<Circle> {
        let (unit, meters) =
            named(&UNITS, unit).ok_or_else(|| invalid!("Invalid GeoFilter unit"))?;
        if longitude.abs() > 180.0 || latitude.abs() > 90.0 {
            return Err(invalid!("Invalid GeoFilter lat/lon"));
        }
        if radius <= 0.0 {
            return Err(invalid!("Invalid GeoFilter radius"));
        }
        let center = Point { longitude, latitude };
        Ok(Circle { center, radius, unit, angle: radius * meters / EARTH_RADIUS })
    }

    pub(crate) fn contains(&self, point: Point) -> bool {
        self.center.angle_to(point) <= self.angle
    }

    /// Ranges that hold the keys of all its points, and some more.
    pub(crate) fn key_ranges(&self) -> Vec<RangeInclusive<u64>> {
        // The margin covers errors of rounding.
        let angle = self.angle * 1.000_001 + 1e-9;
        let Point { longitude, latitude } = self.center;
        let first = row(latitude - angle.to_degrees());
        let last = row(latitude + angle.to_degrees());
        // Beyond some hundred rows, seeking in each costs more than it saves.
        if latitude.abs() + angle.to_degrees() >= 89.0 || last - first > 256 {
            let whole_rows = first << 32..=(last + 1) << 32;
            return vec![whole_rows];
        }
        let width = (angle.sin() / latitude.to_radians().cos()).min(1.0).asin().to_degrees();
        let mut spans = vec![(longitude - width, longitude + width)];
        if longitude - width <= -180.0 {
            spans.push((longitude - width + 360.0, 180.0));
        } else if longitude + width >= 180.0 {
            spans.push((-180.0, longitude + width - 360.0));
        }
        let mut ranges = Vec::new();
        for row in first..=last {
            for &(west, east) in &spans {
                ranges.push(row << 32 | column(west)..=row << 32 | column(east));
            }
        }
        ranges
    }
}

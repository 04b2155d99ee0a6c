//! Options of the geo search commands.

use super::code::Point;
use super::polygon::Polygon;
use super::shape::{Extent, GeoShape};
use super::{point, unit};
use crate::args::{Args, Cursor};
use crate::context::Context;
use crate::error::CommandError;
use crate::number::parse_f64;
use redoubt_store::{Key, SortedSet};

/// The geo search command being parsed: GEOSEARCH, GEOSEARCHSTORE or one of the GEORADIUS variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GeoSearchKind {
    Search,
    SearchStore,
    Radius,
    RadiusReadOnly,
    RadiusByMember,
    RadiusByMemberReadOnly,
}

impl GeoSearchKind {
    fn is_search(self) -> bool {
        matches!(self, GeoSearchKind::Search | GeoSearchKind::SearchStore)
    }

    /// True if the command accepts STORE and STOREDIST.
    fn may_store(self) -> bool {
        matches!(self, GeoSearchKind::Radius | GeoSearchKind::RadiusByMember)
    }

    /// Position of the key that is searched.
    pub(super) fn source(self) -> usize {
        if self == GeoSearchKind::SearchStore { 2 } else { 1 }
    }
}

/// Sort order, by distance, of the results of a geo search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GeoOrder {
    /// As found.
    None,
    Ascending,
    Descending,
}

/// Parsed arguments of a geo search: the area, unit, order, count, WITH options and destination key.
#[derive(Debug)]
pub(super) struct GeoQuery<'a> {
    /// Nothing when the key is missing.
    pub(super) shape: Option<GeoShape>,
    /// Meters of the unit distances are answered in.
    pub(super) meters: f64,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_point: bool,
    pub(super) order: GeoOrder,
    /// Most points answered, 0 for all.
    pub(super) count: usize,
    /// The first `count` points found will do.
    pub(super) any: bool,
    /// The key in which the result is stored, if any.
    pub(super) destination: Option<&'a [u8]>,
    pub(super) store_distance: bool,
}

/// The arguments for the area of a geo search that have been parsed so far: centre, radius or box, or polygon.
#[derive(Default)]
struct ShapeArgs {
    centre: Option<Point>,
    from_member: bool,
    from_point: bool,
    extent: Option<Extent>,
    by_radius: bool,
    by_box: bool,
    /// Instead of all of these.
    polygon: Option<Polygon>,
}

impl ShapeArgs {
    fn is_empty(&self) -> bool {
        !(self.from_member || self.from_point || self.by_radius || self.by_box || self.polygon.is_some())
    }
}

fn measure(word: &[u8], error: &'static str) -> Result<f64, CommandError> {
    parse_f64(word).ok_or(CommandError::text(error))
}

/// Parses a radius and its unit. Returns the circle in meters, and the meters per unit.
fn circle(radius: &[u8], unit_word: &[u8]) -> Result<(Extent, f64), CommandError> {
    let radius = measure(radius, "ERR need numeric radius")?;
    if radius < 0.0 {
        return Err(CommandError::text("ERR radius cannot be negative"));
    }
    let meters = unit(unit_word)?;
    Ok((Extent::Circle(radius * meters), meters))
}

/// Parses a width, a height and their unit. Returns the box in meters, and the meters per unit.
fn rectangle(width: &[u8], height: &[u8], unit_word: &[u8]) -> Result<(Extent, f64), CommandError> {
    let width = measure(width, "ERR need numeric width")?;
    let height = measure(height, "ERR need numeric height")?;
    if width < 0.0 || height < 0.0 {
        return Err(CommandError::text("ERR height or width cannot be negative"));
    }
    let meters = unit(unit_word)?;
    Ok((Extent::Box(width * meters, height * meters), meters))
}

/// Parses a polygon: the number of corners, then the longitude and latitude of each.
fn polygon(words: &mut Cursor<'_>) -> Result<Polygon, CommandError> {
    let count = words.int().map_err(|_| CommandError::text("ERR invalid number of vertices"))?;
    let count = usize::try_from(count).unwrap_or(0);
    if count < Polygon::CORNERS_MIN || words.remaining() / 2 < count {
        return Err(CommandError::text("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices"));
    }
    let corners = words.take(2 * count)?.as_chunks().0.iter();
    Ok(Polygon::new(corners.map(|&[x, y]| point(x, y)).collect::<Result<_, _>>()?))
}

/// Returns the position of a member; `None` if the key is missing.
fn position_of(set: Option<&SortedSet>, member: &[u8]) -> Result<Option<Point>, CommandError> {
    let Some(set) = set else { return Ok(None) };
    match set.score(member) {
        Some(score) => Ok(Some(Point::of_score(score))),
        None => Err(CommandError::text("ERR could not decode requested zset member")),
    }
}

impl<'a> GeoQuery<'a> {
    /// Parses the arguments of a geo search. The key is looked up first, because a member given as the centre is
    /// resolved in it.
    pub(super) fn parse(
        kind: GeoSearchKind,
        ctx: &mut Context<'_>,
        key: &Key<'_>,
        args: &Args<'a>,
    ) -> Result<GeoQuery<'a>, CommandError> {
        let set = ctx.sorted_set(key)?;
        let mut query = GeoQuery {
            shape: None,
            meters: 1.0,
            with_distance: false,
            with_hash: false,
            with_point: false,
            order: GeoOrder::None,
            count: 0,
            any: false,
            destination: (kind == GeoSearchKind::SearchStore).then(|| args.get(1)),
            store_distance: false,
        };
        let mut parts = ShapeArgs::default();
        let mut words = query.leading(kind, args, set, &mut parts)?;
        while !words.is_done() {
            let known = query.option(kind, &mut words)?
                || kind.is_search() && query.part(set, &mut words, &mut parts)?;
            if !known {
                return Err(CommandError::Syntax);
            }
        }
        query.check(kind, args, &parts)?;
        query.shape = match parts.polygon {
            Some(polygon) => Some(GeoShape::of_polygon(polygon)),
            None => parts.centre.zip(parts.extent).map(|(centre, extent)| GeoShape::new(centre, extent)),
        };
        Ok(query)
    }

    /// Parses the positional centre and radius of the GEORADIUS commands into `parts`, and returns a cursor at the
    /// first option.
    fn leading(
        &mut self,
        kind: GeoSearchKind,
        args: &Args<'a>,
        set: Option<&SortedSet>,
        parts: &mut ShapeArgs,
    ) -> Result<Cursor<'a>, CommandError> {
        let first = match kind {
            GeoSearchKind::Search | GeoSearchKind::SearchStore => return Ok(args.cursor(kind.source() + 1)),
            GeoSearchKind::Radius | GeoSearchKind::RadiusReadOnly => {
                parts.centre = Some(point(args.get(2), args.get(3))?);
                4
            }
            GeoSearchKind::RadiusByMember | GeoSearchKind::RadiusByMemberReadOnly => {
                parts.centre = position_of(set, args.get(2))?;
                if set.is_none() {
                    // As in Redis the distance is not looked at then.
                    return Ok(args.cursor(5));
                }
                3
            }
        };
        let (extent, meters) = circle(args.get(first), args.get(first + 1))?;
        (parts.extent, self.meters) = (Some(extent), meters);
        Ok(args.cursor(first + 2))
    }

    /// Parses an option that does not describe the search area. Returns false if the next word is not one.
    fn option(&mut self, kind: GeoSearchKind, words: &mut Cursor<'a>) -> Result<bool, CommandError> {
        if words.token("withdist") {
            self.with_distance = true;
        } else if words.token("withhash") {
            self.with_hash = true;
        } else if words.token("withcoord") {
            self.with_point = true;
        } else if words.token("any") {
            self.any = true;
        } else if words.token("asc") {
            self.order = GeoOrder::Ascending;
        } else if words.token("desc") {
            self.order = GeoOrder::Descending;
        } else if words.remaining() > 1 && words.token("count") {
            let count = words.int()?;
            if count <= 0 {
                return Err(CommandError::BAD_COUNT);
            }
            self.count = usize::try_from(count).unwrap_or(usize::MAX);
        } else if kind.may_store() && words.remaining() > 1 && words.token("store") {
            (self.destination, self.store_distance) = (Some(words.word()?), false);
        } else if kind.may_store() && words.remaining() > 1 && words.token("storedist") {
            (self.destination, self.store_distance) = (Some(words.word()?), true);
        } else if kind == GeoSearchKind::SearchStore && words.token("storedist") {
            self.store_distance = true;
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Parses an option that gives the centre or extent. Returns false if the next word is not one.
    fn part(
        &mut self,
        set: Option<&SortedSet>,
        words: &mut Cursor<'a>,
        parts: &mut ShapeArgs,
    ) -> Result<bool, CommandError> {
        let left = words.remaining();
        if parts.polygon.is_some() {
            return Ok(false);
        }
        if left > 1 && !parts.from_point && words.token("frommember") {
            parts.centre = position_of(set, words.word()?)?;
            parts.from_member = true;
        } else if left > 2 && !parts.from_member && words.token("fromlonlat") {
            parts.centre = Some(point(words.word()?, words.word()?)?);
            parts.from_point = true;
        } else if left > 2 && !parts.by_box && words.token("byradius") {
            let (extent, meters) = circle(words.word()?, words.word()?)?;
            (parts.extent, self.meters) = (Some(extent), meters);
            parts.by_radius = true;
        } else if left > 3 && !parts.by_radius && words.token("bybox") {
            let (extent, meters) = rectangle(words.word()?, words.word()?, words.word()?)?;
            (parts.extent, self.meters) = (Some(extent), meters);
            parts.by_box = true;
        } else if left > 1 && parts.is_empty() && words.token("bypolygon") {
            parts.polygon = Some(polygon(words)?);
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Checks for conflicting and missing options.
    fn check(&mut self, kind: GeoSearchKind, args: &Args<'_>, parts: &ShapeArgs) -> Result<(), CommandError> {
        let name = || String::from_utf8_lossy(args.get(0));
        if self.destination.is_some() && (self.with_distance || self.with_hash || self.with_point) {
            let what = if kind == GeoSearchKind::SearchStore {
                "GEOSEARCHSTORE"
            } else {
                "STORE option in GEORADIUS"
            };
            return Err(CommandError::owned(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        let needs_centre = kind.is_search() && parts.polygon.is_none();
        if needs_centre && !parts.from_member && !parts.from_point {
            return Err(CommandError::owned(format!(
                "ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {}",
                name()
            )));
        }
        if needs_centre && parts.extent.is_none() {
            return Err(CommandError::owned(format!(
                "ERR exactly one of BYRADIUS and BYBOX can be specified for {}",
                name()
            )));
        }
        if self.any && self.count == 0 {
            return Err(CommandError::text("ERR the ANY argument requires COUNT argument"));
        }
        // A count without an order means the nearest.
        if self.count > 0 && self.order == GeoOrder::None && !self.any {
            self.order = GeoOrder::Ascending;
        }
        Ok(())
    }
}

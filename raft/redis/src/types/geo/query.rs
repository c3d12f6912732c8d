//! Reads the arguments of the GEO searches.

use bytes::Bytes;

use super::polygon::Polygon;
use super::sphere::{Point, Shape};
use super::{POINT_WORK, grid};
use crate::arguments::{float, integer, is, keyword, shown};
use crate::number::{parse_float, parse_integer};
use crate::types::sorted_set::SortedSet;
use crate::{Context, Direction, Error, Result};

/// The syntax of a search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Radius,
    RadiusByMember,
    Search,
}

/// A valid search.
pub(super) struct Query {
    pub(super) center: Point,
    pub(super) area: Area,
    pub(super) unit_meters: f64,
    pub(super) options: Options,
}

pub(super) enum Area {
    Around(Shape),
    Polygon(Polygon),
}

/// Which members a search returns, and how.
#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a keyword of the command"
)]
pub(super) struct Options {
    pub(super) order: Option<Direction>,
    pub(super) count: Option<usize>,
    pub(super) takes_any: bool,
    pub(super) with_distance: bool,
    pub(super) with_hash: bool,
    pub(super) with_point: bool,
    pub(super) destination: Option<Bytes>,
    pub(super) stores_distance: bool,
}

impl Options {
    pub(super) fn has_details(&self) -> bool {
        self.with_distance || self.with_hash || self.with_point
    }
}

impl Query {
    /// Reads a whole command. `set` is its source, where a center is looked up by name.
    pub(super) fn parse(
        context: &Context<'_>,
        set: &SortedSet,
        arguments: &[Bytes],
        form: Form,
        may_store: bool,
    ) -> Result<Self> {
        let mut parser = Parser {
            form,
            may_store,
            point: None,
            member: None,
            circle: None,
            rectangle: None,
            polygon: None,
            options: Options::default(),
        };
        let mut at = match form {
            Form::Radius => {
                parser.point = Some(point(&arguments[2..])?);
                parser.circle = Some(circle(&arguments[4..])?);
                6
            }
            Form::RadiusByMember => {
                parser.member = Some(member(context, set, &arguments[2])?);
                // Redis does not check the radius if the key is absent.
                parser.circle = Some(match set.count() {
                    0 => (Shape::Circle { radius: 0.0 }, 1.0),
                    _ => circle(&arguments[3..])?,
                });
                5
            }
            Form::Search if may_store => {
                parser.options.destination = Some(arguments[1].clone());
                3
            }
            Form::Search => 2,
        };
        while let [option, rest @ ..] = &arguments[at..] {
            at += 1 + parser.read_option(context, set, &keyword(option), rest)?;
        }
        parser.finish(&shown(&arguments[0]))
    }
}

struct Parser {
    form: Form,
    may_store: bool,
    point: Option<Point>,
    member: Option<Point>,
    /// The shapes, each with its unit.
    circle: Option<(Shape, f64)>,
    rectangle: Option<(Shape, f64)>,
    polygon: Option<Polygon>,
    options: Options,
}

impl Parser {
    /// Returns how many arguments of `rest` belong to the option.
    fn read_option(
        &mut self,
        context: &Context<'_>,
        set: &SortedSet,
        option: &[u8],
        rest: &[Bytes],
    ) -> Result<usize> {
        let (options, is_search) = (&mut self.options, self.form == Form::Search);
        let count = value_count(option, self.form);
        let values = rest.get(..count).ok_or_else(Error::syntax)?;
        match option {
            b"withdist" => options.with_distance = true,
            b"withhash" => options.with_hash = true,
            b"withcoord" => options.with_point = true,
            b"any" => options.takes_any = true,
            b"asc" => options.order = Some(Direction::Forward),
            b"desc" => options.order = Some(Direction::Reverse),
            b"count" => match usize::try_from(integer(&values[0])?) {
                Ok(count @ 1..) => options.count = Some(count),
                _ => return Err(Error::of("ERR COUNT must be > 0")),
            },
            b"store" | b"storedist" if self.may_store && !is_search => {
                options.destination = Some(values[0].clone());
                options.stores_distance = option == b"storedist";
            }
            _ if !is_search => return Err(Error::syntax()),
            b"storedist" if self.may_store => options.stores_distance = true,
            b"bypolygon" if context.rules.has_polygon_search() => {
                let has_center = self.point.or(self.member).is_some();
                if has_center || self.circle.or(self.rectangle).is_some() || rest.len() < 2 {
                    return Err(Error::syntax());
                }
                let polygon = self.polygon.insert(polygon(context, rest)?);
                return Ok(1 + 2 * polygon.0.len());
            }
            _ if self.polygon.is_some() => return Err(Error::syntax()),
            b"frommember" if self.point.is_none() => {
                self.member = Some(member(context, set, &values[0])?);
            }
            b"fromlonlat" if self.member.is_none() => self.point = Some(point(values)?),
            b"byradius" if self.rectangle.is_none() => self.circle = Some(circle(values)?),
            b"bybox" if self.circle.is_none() => self.rectangle = Some(rectangle(values)?),
            _ => return Err(Error::syntax()),
        }
        Ok(count)
    }

    fn finish(self, command: &str) -> Result<Query> {
        let mut options = self.options;
        if options.destination.is_some() && options.has_details() {
            let subject = if self.form == Form::Search {
                "GEOSEARCHSTORE"
            } else {
                "STORE option in GEORADIUS"
            };
            return Err(Error::new(format!(
                "ERR {subject} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        let missing = |choice| {
            Error::new(format!(
                "ERR exactly one of {choice} can be specified for {command}"
            ))
        };
        let (center, area, unit_meters) = if let Some(polygon) = self.polygon {
            (polygon.center(), Area::Polygon(polygon), 1.0)
        } else {
            let (center, shape) = (self.point.or(self.member), self.circle.or(self.rectangle));
            let center = center.ok_or_else(|| missing("FROMMEMBER or FROMLONLAT"))?;
            let (shape, unit_meters) = shape.ok_or_else(|| missing("BYRADIUS and BYBOX"))?;
            (center, Area::Around(shape), unit_meters)
        };
        match (options.count, options.takes_any) {
            (None, true) => return Err(Error::of("ERR the ANY argument requires COUNT argument")),
            (Some(_), false) => options.order = options.order.or(Some(Direction::Forward)),
            _ => {}
        }
        Ok(Query {
            center,
            area,
            unit_meters,
            options,
        })
    }
}

/// How many arguments follow an option. Those of BYPOLYGON depend on the first.
fn value_count(option: &[u8], form: Form) -> usize {
    match option {
        b"bybox" => 3,
        b"fromlonlat" | b"byradius" => 2,
        b"count" | b"frommember" | b"store" => 1,
        b"storedist" => usize::from(form != Form::Search),
        _ => 0,
    }
}

/// Whether the options of GEOSEARCH or GEOSEARCHSTORE have BYPOLYGON.
pub(super) fn has_polygon(mut options: &[Bytes]) -> bool {
    while let [option, rest @ ..] = options {
        if is(option, "bypolygon") {
            return true;
        }
        options = rest
            .get(value_count(&keyword(option), Form::Search)..)
            .unwrap_or_default();
    }
    false
}

/// Where the source and the last destination of GEORADIUS and GEORADIUSBYMEMBER are.
pub(super) fn radius_keys(arguments: &[Bytes]) -> Vec<usize> {
    let mut rest = arguments.iter().enumerate().skip(5);
    let mut keys = vec![1];
    while let Some((_, option)) = rest.next() {
        if (is(option, "store") || is(option, "storedist"))
            && let Some((at, _)) = rest.next()
        {
            keys = vec![1, at];
        }
    }
    keys
}

/// Reads a longitude and a latitude.
pub(super) fn point(values: &[Bytes]) -> Result<Point> {
    let (longitude, latitude) = (float(&values[0])?, float(&values[1])?);
    let point = Point {
        longitude,
        latitude,
    };
    if !grid::contains(point) {
        return Err(Error::new(format!(
            "ERR invalid longitude,latitude pair {longitude:.6},{latitude:.6}"
        )));
    }
    Ok(point)
}

pub(super) fn unit_meters(unit: &[u8]) -> Result<f64> {
    match &keyword(unit)[..] {
        b"m" => Ok(1.0),
        b"km" => Ok(1_000.0),
        b"ft" => Ok(0.3048),
        b"mi" => Ok(1_609.34),
        _ => Err(Error::of(
            "ERR unsupported unit provided. please use M, KM, FT, MI",
        )),
    }
}

fn member(context: &Context<'_>, set: &SortedSet, name: &[u8]) -> Result<Point> {
    match set.score(context, name)? {
        Some(score) => Ok(grid::point(score)),
        // A search in an absent key finds nothing around any center.
        None if set.count() == 0 => Ok(Point::default()),
        None => Err(Error::of("ERR could not decode requested zset member")),
    }
}

fn circle(values: &[Bytes]) -> Result<(Shape, f64)> {
    let radius = parse_float(&values[0]).ok_or(Error::of("ERR need numeric radius"))?;
    if radius < 0.0 {
        return Err(Error::of("ERR radius cannot be negative"));
    }
    let unit = unit_meters(&values[1])?;
    let radius = radius * unit;
    Ok((Shape::Circle { radius }, unit))
}

fn rectangle(values: &[Bytes]) -> Result<(Shape, f64)> {
    let width = parse_float(&values[0]).ok_or(Error::of("ERR need numeric width"))?;
    let height = parse_float(&values[1]).ok_or(Error::of("ERR need numeric height"))?;
    if width < 0.0 || height < 0.0 {
        return Err(Error::of("ERR height or width cannot be negative"));
    }
    let unit = unit_meters(&values[2])?;
    let [east, north] = [width, height].map(|side| side * unit / 2.0);
    Ok((Shape::Box { east, north }, unit))
}

/// Reads a count and so many vertices.
fn polygon(context: &Context<'_>, values: &[Bytes]) -> Result<Polygon> {
    let count = parse_integer(&values[0]).and_then(|count| i32::try_from(count).ok());
    let count = count.ok_or(Error::of("ERR invalid number of vertices"))?;
    let (pairs, _) = values[1..].as_chunks::<2>();
    let pairs = usize::try_from(count)
        .ok()
        .and_then(|count| pairs.get(..count))
        .filter(|pairs| pairs.len() >= 3)
        .ok_or(Error::of(
            "ERR GEOSEARCH BYPOLYGON must have at least 3 vertices",
        ))?;
    context.charge(POINT_WORK * pairs.len() as u64)?;
    let vertices = pairs.iter().map(|pair| point(pair));
    vertices.collect::<Result<_>>().map(Polygon)
}

//! Places in an area.
//!
//! For: `GEOSEARCH`, `GEORADIUS` and their kin: options, order, answers, destinations.
//! Not here: the area (`area`).

use korum_protocol::command::CommandId;
use korum_protocol::resp::{Args, ReplyWriter};

use super::area::{Area, Shape};
use super::cell::{Cell, Position};
use super::{distance_text, position, reply_position, unit};
use crate::command::args::{integer, is};
use crate::command::later::ITEMS_MIN;
use crate::command::sorted_set::number;
use crate::command::sorted_set::range::store as store_set;
use crate::command::{Call, SYNTAX_ERROR, Stop};
use crate::store::{Item, Score, SortedSet, SortedSetRef};

/// In a smaller set it is not worth counting which places lie near.
const COUNTED_MIN: usize = 1024;
/// So many are looked at to see whether a search ends soon.
const SOON_PLACES: usize = 128;

/// Which command it is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Search,
    SearchStore,
    Radius { by_member: bool, may_store: bool },
}

impl Kind {
    fn of(id: CommandId) -> Self {
        use CommandId::*;
        match id {
            GeoSearch => Self::Search,
            GeoSearchStore => Self::SearchStore,
            _ => Self::Radius {
                by_member: matches!(id, GeoRadiusByMember | GeoRadiusByMemberRo),
                may_store: matches!(id, GeoRadius | GeoRadiusByMember),
            },
        }
    }

    /// The argument that names the set in which it searches.
    fn key(self) -> usize {
        if self == Self::SearchStore { 2 } else { 1 }
    }
}

/// What the center of a search is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Member,
    Position,
}

/// In which order places come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Nearest,
    Farthest,
}

/// What is asked for.
#[derive(Default)]
struct Request {
    center: Option<Position>,
    /// How the center was given by an option.
    from: Option<Origin>,
    shape: Option<Shape>,
    /// Meters of the unit of distances.
    unit: f64,
    with_distance: bool,
    with_score: bool,
    with_position: bool,
    order: Option<Order>,
    count: Option<usize>,
    any: bool,
    /// The argument that names where it is stored.
    target: Option<usize>,
    stores_distances: bool,
}

/// A place that was found.
struct Found<'s> {
    member: Item<'s>,
    score: Score,
    position: Position,
    /// Meters.
    distance: f64,
}

/// `GEOSEARCH key FROMMEMBER member|FROMLONLAT longitude latitude BYRADIUS radius unit|BYBOX width height unit …`
pub fn geosearch(call: &mut Call<'_>) {
    search(call, Kind::of(CommandId::GeoSearch));
}

/// `GEOSEARCHSTORE destination key … [STOREDIST]`
pub fn geosearchstore(call: &mut Call<'_>) {
    search(call, Kind::of(CommandId::GeoSearchStore));
}

/// `GEORADIUS key longitude latitude radius unit … [STORE key] [STOREDIST key]`
pub fn georadius(call: &mut Call<'_>) {
    search(call, Kind::of(CommandId::GeoRadius));
}

/// `GEORADIUS_RO key longitude latitude radius unit …`
pub fn georadius_ro(call: &mut Call<'_>) {
    search(call, Kind::of(CommandId::GeoRadiusRo));
}

/// `GEORADIUSBYMEMBER key member radius unit … [STORE key] [STOREDIST key]`
pub fn georadiusbymember(call: &mut Call<'_>) {
    search(call, Kind::of(CommandId::GeoRadiusByMember));
}

/// `GEORADIUSBYMEMBER_RO key member radius unit …`
pub fn georadiusbymember_ro(call: &mut Call<'_>) {
    search(call, Kind::of(CommandId::GeoRadiusByMemberRo));
}

/// Reads a size that is not negative, and its unit behind `sizes` of them: meters, and meters of the unit.
fn sizes<const N: usize>(
    args: &Args<'_>,
    index: usize,
    names: [&'static str; N],
    negative: &'static str,
) -> Result<([f64; N], f64), Stop> {
    let mut sizes = [0.0; N];
    for (at, (size, name)) in sizes.iter_mut().zip(names).enumerate() {
        *size = number::parse(&args[index + at]).map_err(|_| format!("ERR need numeric {name}"))?;
    }
    if sizes.iter().any(|size| *size < 0.0) {
        return Err(negative.into());
    }
    let meters = unit(&args[index + N])?;
    Ok((sizes.map(|size| size * meters), meters))
}

impl Request {
    /// Reads the arguments; the set is looked at only to find a member in it.
    fn parse(args: &Args<'_>, kind: Kind, set: Option<SortedSetRef<'_>>) -> Result<Self, Stop> {
        let mut request = Self { unit: 1.0, ..Self::default() };
        let first = match kind {
            Kind::Search => 2,
            Kind::SearchStore => {
                request.target = Some(1);
                3
            }
            Kind::Radius { by_member: false, .. } => {
                request.center = Some(position(args, 2)?);
                request.take_radius(args, 4)?;
                6
            }
            Kind::Radius { by_member: true, .. } => {
                // Without a set Redis does not look at member and radius.
                if set.is_some() {
                    request.take_member(args, set, 2)?;
                    request.take_radius(args, 3)?;
                }
                5
            }
        };
        let mut index = first;
        while index < args.len() {
            index += request.take_option(args, kind, set, index)?;
        }
        request.check(args, kind)?;
        Ok(request)
    }

    fn take_radius(&mut self, args: &Args<'_>, index: usize) -> Result<(), Stop> {
        let ([radius], unit) = sizes(args, index, ["radius"], "ERR radius cannot be negative")?;
        (self.shape, self.unit) = (Some(Shape::Circle { radius }), unit);
        Ok(())
    }

    fn take_member(
        &mut self,
        args: &Args<'_>,
        set: Option<SortedSetRef<'_>>,
        index: usize,
    ) -> Result<(), Stop> {
        let member = &args[index];
        let score = set.and_then(|set| set.score(member));
        self.center = Some(Position::of(score.ok_or("ERR could not decode requested zset member")?));
        Ok(())
    }

    /// Takes the option at `index`; how many arguments it has.
    fn take_option(
        &mut self,
        args: &Args<'_>,
        kind: Kind,
        set: Option<SortedSetRef<'_>>,
        index: usize,
    ) -> Result<usize, Stop> {
        let option = &args[index];
        let left = args.len() - index - 1;
        let searches = !matches!(kind, Kind::Radius { .. });
        let may_store = matches!(kind, Kind::Radius { may_store: true, .. });
        if is(option, "withdist") {
            self.with_distance = true;
        } else if is(option, "withhash") {
            self.with_score = true;
        } else if is(option, "withcoord") {
            self.with_position = true;
        } else if is(option, "any") {
            self.any = true;
        } else if is(option, "asc") {
            self.order = Some(Order::Nearest);
        } else if is(option, "desc") {
            self.order = Some(Order::Farthest);
        } else if is(option, "count") && left >= 1 {
            let count = usize::try_from(integer(&args[index + 1])?).ok().filter(|count| *count > 0);
            self.count = Some(count.ok_or("ERR COUNT must be > 0")?);
            return Ok(2);
        } else if may_store && (is(option, "store") || is(option, "storedist")) && left >= 1 {
            self.target = Some(index + 1);
            self.stores_distances = is(option, "storedist");
            return Ok(2);
        } else if searches && is(option, "frommember") && left >= 1 && self.from != Some(Origin::Position) {
            // Without a set there is no member, and the answer is empty.
            if set.is_some() {
                self.take_member(args, set, index + 1)?;
            }
            self.from = Some(Origin::Member);
            return Ok(2);
        } else if searches && is(option, "fromlonlat") && left >= 2 && self.from != Some(Origin::Member) {
            self.center = Some(position(args, index + 1)?);
            self.from = Some(Origin::Position);
            return Ok(3);
        } else if searches
            && is(option, "byradius")
            && left >= 2
            && !matches!(self.shape, Some(Shape::Box { .. }))
        {
            self.take_radius(args, index + 1)?;
            return Ok(3);
        } else if searches
            && is(option, "bybox")
            && left >= 3
            && !matches!(self.shape, Some(Shape::Circle { .. }))
        {
            let names = ["width", "height"];
            let ([width, height], unit) =
                sizes(args, index + 1, names, "ERR height or width cannot be negative")?;
            (self.shape, self.unit) = (Some(Shape::Box { width, height }), unit);
            return Ok(4);
        } else if kind == Kind::SearchStore && is(option, "storedist") {
            self.stores_distances = true;
        } else {
            return Err(SYNTAX_ERROR.into());
        }
        Ok(1)
    }

    fn check(&self, args: &Args<'_>, kind: Kind) -> Result<(), Stop> {
        if self.target.is_some() && (self.with_distance || self.with_score || self.with_position) {
            let name = if kind == Kind::SearchStore { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            return Err(format!(
                "ERR {name} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )
            .into());
        }
        let name = String::from_utf8_lossy(&args[0]);
        let searches = !matches!(kind, Kind::Radius { .. });
        if searches && self.from.is_none() {
            return Err(
                format!("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}").into()
            );
        }
        if searches && self.shape.is_none() {
            return Err(format!("ERR exactly one of BYRADIUS and BYBOX can be specified for {name}").into());
        }
        if self.any && self.count.is_none() {
            return Err("ERR the ANY argument requires COUNT argument".into());
        }
        Ok(())
    }

    fn area(&self) -> Option<Area> {
        self.center.zip(self.shape).map(|(center, shape)| Area { center, shape })
    }

    /// How many places of a set have to be looked at, at most.
    fn candidates(&self, set: SortedSetRef<'_>) -> usize {
        if set.len() < COUNTED_MIN {
            return set.len();
        }
        let before = |limit: Score| set.count_by_score(|score| score < limit);
        let cells = self.area().into_iter().flat_map(|area| area.cells());
        match cells.map(|cell| before(cell.next_score()) - before(cell.first_score())).sum() {
            ITEMS_MIN.. if self.ends_soon(set) => SOON_PLACES,
            all => all,
        }
    }

    /// Does it take `ANY` places, and find them among the first few?
    fn ends_soon(&self, set: SortedSetRef<'_>) -> bool {
        let Some((area, count)) = self.area().zip(self.count.filter(|_| self.any)) else { return false };
        let first = area.cells().into_iter().flat_map(|cell| places_in(set, cell)).take(SOON_PLACES);
        first.filter_map(|(_, score)| area.distance(Position::of(score))).take(count).count() == count
    }

    /// What is to be found in a set, in order.
    fn find<'s>(&self, set: Option<SortedSetRef<'s>>) -> Vec<Found<'s>> {
        let Some((area, set)) = self.area().zip(set) else { return Vec::new() };
        let limit = self.count.filter(|_| self.any).unwrap_or(usize::MAX);
        let places = area.cells().into_iter().flat_map(|cell| places_in(set, cell));
        let inside = places.filter_map(|(member, score)| {
            let position = Position::of(score);
            let distance = area.distance(position)?;
            Some(Found { member, score, position, distance })
        });
        let mut found: Vec<_> = inside.take(limit).collect();
        // A number without an order means the nearest.
        let order = self.order.or(self.count.filter(|_| !self.any).map(|_| Order::Nearest));
        match order {
            Some(Order::Nearest) => found.sort_by(|one, other| one.distance.total_cmp(&other.distance)),
            Some(Order::Farthest) => found.sort_by(|one, other| other.distance.total_cmp(&one.distance)),
            None => {}
        }
        found.truncate(self.count.unwrap_or(usize::MAX));
        found
    }
}

/// The places of a set in a cell.
fn places_in(set: SortedSetRef<'_>, cell: Cell) -> impl Iterator<Item = (Item<'_>, Score)> {
    let (first, next) = (cell.first_score(), cell.next_score());
    let start = set.count_by_score(|score| score < first);
    set.upwards(start).take_while(move |(_, score)| *score < next)
}

/// How many places one of these commands looks at, at most, of the set of the key at an argument.
pub(in crate::command) fn places_of(
    id: CommandId,
    args: &Args<'_>,
    at: usize,
    set: SortedSetRef<'_>,
) -> usize {
    let kind = Kind::of(id);
    let request = (at == kind.key()).then(|| Request::parse(args, kind, Some(set)).ok());
    request.flatten().map_or(0, |request| request.candidates(set))
}

fn search(call: &mut Call<'_>, kind: Kind) {
    call.answer(|call| {
        let (key, args) = (call.place(kind.key()), call.args);
        let set = call.read_whole::<SortedSet>(key)?;
        let request = Request::parse(&args, kind, set.found)?;
        if let Some(target) = request.target {
            let event = if kind == Kind::SearchStore { "geosearchstore" } else { "georadiusstore" };
            let places = request.find(call.seen::<SortedSet>(key));
            call.room_for_result(places.iter().map(|place| place.member.len()))?;
            let found = to_set(&request, &places);
            store_set(call, call.place(target), found, event);
        } else {
            let candidates = set.found.map_or(0, |set| request.candidates(set));
            set.answer(candidates, move |set, reply| answer(reply, &request, &request.find(set)));
        }
        Ok(())
    });
}

fn answer(reply: &mut ReplyWriter<'_>, request: &Request, found: &[Found<'_>]) {
    let options = [request.with_distance, request.with_score, request.with_position];
    let options = options.into_iter().filter(|is_set| *is_set).count();
    reply.array(found.len());
    for place in found {
        if options > 0 {
            reply.array(1 + options);
        }
        reply.bulk(&place.member);
        if request.with_distance {
            reply.bulk(distance_text(place.distance / request.unit).as_bytes());
        }
        if request.with_score {
            reply.integer(place.score.get() as i64);
        }
        if request.with_position {
            reply_position(reply, place.position);
        }
    }
}

fn to_set(request: &Request, found: &[Found<'_>]) -> SortedSet {
    let score = |place: &Found<'_>| {
        let distance = Score::new(place.distance / request.unit).unwrap_or_default();
        if request.stores_distances { distance } else { place.score }
    };
    SortedSet::of_distinct(found.iter().map(|place| (place.member, score(place))))
}

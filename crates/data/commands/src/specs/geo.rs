//! Rows of the commands on places.

use super::row::{KEY, OW_UPDATE, RO_ACCESS, RW_UPDATE, data, key};
use crate::families::geo;
use crate::spec::{Arg, BeginSearch, Categories, CommandSpec, FindKeys, Flags, KeySpec, Propagate};

const READ: CommandSpec = CommandSpec::reader(Categories::GEO);
const WRITE: CommandSpec = CommandSpec::writer(Categories::GEO);

const UNIT: Arg = Arg::one_of(
    "unit",
    &[
        Arg::pure_token("m", "M"),
        Arg::pure_token("km", "KM"),
        Arg::pure_token("ft", "FT"),
        Arg::pure_token("mi", "MI"),
    ],
);
const ORDER: Arg =
    Arg::one_of("order", &[Arg::pure_token("asc", "ASC"), Arg::pure_token("desc", "DESC")]).optional();
const COUNT: Arg = Arg::block(
    "count-block",
    &[Arg::integer("count").token("COUNT"), Arg::pure_token("any", "ANY").optional()],
)
.optional();
const LONGITUDE: Arg = Arg::double("longitude");
const LATITUDE: Arg = Arg::double("latitude");
const RADIUS: Arg = Arg::double("radius");
const MEMBER: Arg = Arg::string("member");
const WITH_COORD: Arg = Arg::pure_token("withcoord", "WITHCOORD").optional();
const WITH_DIST: Arg = Arg::pure_token("withdist", "WITHDIST").optional();
const WITH_HASH: Arg = Arg::pure_token("withhash", "WITHHASH").optional();
const STORE: Arg = Arg::one_of(
    "store",
    &[Arg::key("storekey", 1).token("STORE"), Arg::key("storedistkey", 2).token("STOREDIST")],
)
.optional();
const FROM: Arg = Arg::one_of(
    "from",
    &[MEMBER.token("FROMMEMBER"), Arg::block("fromlonlat", &[LONGITUDE, LATITUDE]).token("FROMLONLAT")],
);
const BY: Arg = Arg::one_of(
    "by",
    &[
        Arg::block("circle", &[RADIUS.token("BYRADIUS"), UNIT]),
        Arg::block("box", &[Arg::double("width").token("BYBOX"), Arg::double("height"), UNIT]),
        Arg::block(
            "polygon",
            &[
                Arg::integer("num-vertices").token("BYPOLYGON"),
                Arg::block("vertex", &[LONGITUDE, LATITUDE]).multiple(),
            ],
        ),
    ],
);
const SEARCH_COMPLEXITY: &str =
    "O(N+log(M)), N = members in the cells around the shape, M = members inside it";

/// Returns the key spec of a destination key that follows `keyword`, which is searched for from argument `start_from` on.
const fn stored(keyword: &'static str, start_from: i32) -> KeySpec {
    KeySpec {
        flags: OW_UPDATE,
        begin: BeginSearch::Keyword { keyword, start_from },
        find: FindKeys::Range { last: 0, step: 1, limit: 0 },
        notes: "",
    }
}

/// Commands on geospatial indexes, by name.
pub const GEO: &[CommandSpec] = &[
    data("geoadd", -5, geo::geoadd, WRITE)
        .keys(&[key(RW_UPDATE)])
        .doc("3.2.0", "Adds members with their coordinates.")
        .complexity("O(log(N)) for each member, N = members of the sorted set")
        .history(&[("6.2.0", "knows NX, XX and CH")])
        .args(&[
            KEY,
            Arg::one_of("condition", &[Arg::pure_token("nx", "NX"), Arg::pure_token("xx", "XX")])
                .optional()
                .since("6.2.0"),
            Arg::pure_token("change", "CH").optional().since("6.2.0"),
            Arg::block("data", &[LONGITUDE, LATITUDE, MEMBER]).multiple(),
        ]),
    data("geodist", -4, geo::geodist, READ)
        .doc("3.2.0", "Returns the distance between two members.")
        .args(&[KEY, Arg::string("member1"), Arg::string("member2"), UNIT.optional()]),
    data("geohash", -2, geo::geohash, READ)
        .doc("3.2.0", "Returns the positions of members as geohashes.")
        .complexity("O(N), N = members given")
        .args(&[KEY, MEMBER.optional().multiple()]),
    data("geopos", -2, geo::geopos, READ)
        .doc("3.2.0", "Returns the longitude and latitude of members.")
        .complexity("O(N), N = members given")
        .args(&[KEY, MEMBER.optional().multiple()]),
    data("georadius", -6, geo::georadius, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[key(RO_ACCESS), stored("STORE", 6), stored("STOREDIST", 6)])
        .doc("3.2.0", "Finds the members within a distance of a point.")
        .complexity(SEARCH_COMPLEXITY)
        .deprecated("6.2.0", "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` argument")
        .history(&[("6.2.0", "knows ANY"), ("7.0.0", "takes units in upper case")])
        .args(&[
            KEY, LONGITUDE, LATITUDE, RADIUS, UNIT, WITH_COORD, WITH_DIST, WITH_HASH, COUNT, ORDER, STORE,
        ]),
    data("georadius_ro", -6, geo::georadius_ro, READ)
        .doc("3.2.10", "GEORADIUS without STORE.")
        .complexity(SEARCH_COMPLEXITY)
        .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` argument")
        .history(&[("6.2.0", "knows ANY"), ("7.0.0", "takes units in upper case")])
        .args(&[KEY, LONGITUDE, LATITUDE, RADIUS, UNIT, WITH_COORD, WITH_DIST, WITH_HASH, COUNT, ORDER]),
    data("georadiusbymember", -5, geo::georadiusbymember, WRITE.with(Flags::MOVABLEKEYS))
        .keys(&[key(RO_ACCESS), stored("STORE", 5), stored("STOREDIST", 5)])
        .doc("3.2.0", "Finds the members within a distance of a member.")
        .complexity(SEARCH_COMPLEXITY)
        .deprecated(
            "6.2.0",
            "`GEOSEARCH` and `GEOSEARCHSTORE` with the `BYRADIUS` and `FROMMEMBER` arguments",
        )
        .history(&[("6.2.0", "knows ANY"), ("7.0.0", "takes units in upper case")])
        .args(&[KEY, MEMBER, RADIUS, UNIT, WITH_COORD, WITH_DIST, WITH_HASH, COUNT, ORDER, STORE]),
    data("georadiusbymember_ro", -5, geo::georadiusbymember_ro, READ)
        .doc("3.2.10", "GEORADIUSBYMEMBER without STORE.")
        .complexity(SEARCH_COMPLEXITY)
        .deprecated("6.2.0", "`GEOSEARCH` with the `BYRADIUS` and `FROMMEMBER` arguments")
        .history(&[("6.2.0", "knows ANY"), ("7.0.0", "takes units in upper case")])
        .args(&[KEY, MEMBER, RADIUS, UNIT, WITH_COORD, WITH_DIST, WITH_HASH, COUNT, ORDER]),
    data("geosearch", -7, geo::geosearch, READ)
        .doc("6.2.0", "Finds the members inside a circle, a box or a polygon.")
        .complexity(SEARCH_COMPLEXITY)
        .history(&[("7.0.0", "takes units in upper case")])
        .args(&[KEY, FROM, BY, ORDER, COUNT, WITH_COORD, WITH_DIST, WITH_HASH]),
    data("geosearchstore", -8, geo::geosearchstore, WRITE)
        .keys(&[key(OW_UPDATE), KeySpec::range(RO_ACCESS, 2, 0, 1)])
        .propagate(Propagate::Effects)
        .doc("6.2.0", "Stores the members inside a circle, a box or a polygon in another key.")
        .complexity(SEARCH_COMPLEXITY)
        .history(&[("7.0.0", "takes units in upper case")])
        .args(&[
            Arg::key("destination", 0),
            Arg::key("source", 1),
            FROM,
            BY,
            ORDER,
            COUNT,
            Arg::pure_token("storedist", "STOREDIST").optional(),
        ]),
];

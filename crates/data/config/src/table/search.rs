//! Settings of search indexes.

use super::{Group, Setting, int};

pub(super) const GROUP: Group = Group { title: "Search", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("search-default-dialect", int(1, 4), "1").about("the `DIALECT` of a query that names none"),
    Setting::new("search-timeout", int(0, i64::MAX), "0")
        .about("the `TIMEOUT` of a query that names none, in milliseconds; 0 is no limit"),
];

//! The query language of FT.SEARCH. <https://redis.io/docs/latest/develop/ai/search-and-query/advanced-concepts/query_syntax/>

mod explain;
mod lex;
mod parse;
mod pattern;
mod restriction;
mod tree;

pub(crate) use parse::{QueryOptions, vector_clause};
pub(crate) use pattern::TermPattern;
pub(crate) use tree::{Clause, Proximity, SearchQuery, TermGroup, VectorClause};

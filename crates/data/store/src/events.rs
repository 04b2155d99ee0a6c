//! Keyspace events. <https://redis.io/docs/latest/develop/use/keyspace-notifications/>

/// The class of a keyspace notification, as the letters of `notify-keyspace-events` name them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// `g`: DEL, EXPIRE, RENAME...
    Generic,
    /// `$`
    String,
    /// `l`
    List,
    /// `s`
    Set,
    /// `h`
    Hash,
    /// `z`
    SortedSet,
    /// `x`
    Expired,
    /// `e`
    Evicted,
    /// `t`
    Stream,
    /// `m`
    KeyMiss,
    /// `n`
    New,
    /// `o`
    Overwritten,
    /// `c`
    TypeChanged,
    /// `d`: events of what Redis has as modules.
    Module,
    /// `a`
    Array,
    /// Not a published event: marks any change of a key, for client-side caching.
    Changed,
}

impl Class {
    /// All classes and their letters.
    pub const LETTERS: [(char, Class); 15] = [
        ('g', Class::Generic),
        ('$', Class::String),
        ('l', Class::List),
        ('s', Class::Set),
        ('h', Class::Hash),
        ('z', Class::SortedSet),
        ('x', Class::Expired),
        ('e', Class::Evicted),
        ('t', Class::Stream),
        ('m', Class::KeyMiss),
        ('n', Class::New),
        ('o', Class::Overwritten),
        ('c', Class::TypeChanged),
        ('d', Class::Module),
        ('a', Class::Array),
    ];

    /// Returns the class's bit in the mask that `Keyspace::set_events` takes.
    #[inline]
    pub const fn bit(self) -> u32 {
        1 << self as u32
    }
}

/// A keyspace notification: database, class, event name and key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Database.
    pub db: usize,
    /// Class.
    pub class: Class,
    /// Name ("lpush").
    pub name: &'static str,
    /// Key.
    pub key: Box<[u8]>,
}

impl Event {
    /// Name of the event that stands for a change of all keys of a database.
    pub const EMPTIED: &str = "emptied";
}

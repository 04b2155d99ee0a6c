//! Commands that are made of text, numbers and bytes.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// Makes a command of text, numbers and bytes. A collection or a tuple adds a word for each of its elements, and `None` adds none.
///
/// ```
/// # use redoubt_server::{Config, Server, words};
/// # let server = Server::builder().config(Config::new().with("port", "0")?.with("save", "")?).start()?;
/// let (key, picture, seconds) = (String::from("avatar:7"), vec![0xff_u8, 0xd8], 60);
/// server.query::<()>(words!["SET", key, picture, "EX", seconds])?;
/// server.query::<()>(words!["ZADD", "scores", [(1.5, "ada"), (2.0, "bob")]])?;
/// assert_eq!(server.query::<Vec<u8>>(words!["GET", key])?, picture);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[macro_export]
macro_rules! words {
    ($($word:expr),* $(,)?) => {
        $crate::CommandWords::new()$(.with(&$word))*
    };
}

/// The words of a command, as [`words!`](crate::words) makes them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CommandWords(Vec<Vec<u8>>);

impl CommandWords {
    /// Creates a command without words.
    pub fn new() -> CommandWords {
        CommandWords::default()
    }

    /// Adds the words of a value.
    #[must_use]
    pub fn with(mut self, value: impl ToWords) -> CommandWords {
        value.add_to(&mut self);
        self
    }

    /// Adds one word.
    pub fn push(&mut self, word: impl Into<Vec<u8>>) {
        self.0.push(word.into());
    }
}

impl IntoIterator for CommandWords {
    type Item = Vec<u8>;
    type IntoIter = std::vec::IntoIter<Vec<u8>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

/// A value that can be part of a command.
pub trait ToWords {
    /// Adds its words.
    fn add_to(&self, words: &mut CommandWords);

    /// Adds the words of several values. Only `u8` differs: several of those are one word.
    #[doc(hidden)]
    fn add_all_to(values: &[Self], words: &mut CommandWords)
    where
        Self: Sized,
    {
        values.iter().for_each(|value| value.add_to(words));
    }
}

impl ToWords for u8 {
    fn add_to(&self, words: &mut CommandWords) {
        words.push(self.to_string());
    }

    fn add_all_to(values: &[u8], words: &mut CommandWords) {
        words.push(values);
    }
}

/// Implements `ToWords`. Each row has generic parameters, a type, and the statement that adds a value of it.
macro_rules! to_words {
    ($([$($generics:tt)*] $($type:ty),+ => |$value:ident, $words:ident| $add:expr;)*) => {
        $(to_words!(@each [$($generics)*] $($type),+ => |$value, $words| $add);)*
    };
    (@each $generics:tt $($type:ty),+ => |$value:ident, $words:ident| $add:expr) => {
        $(to_words!(@one $generics $type => |$value, $words| $add);)+
    };
    (@one [$($generics:tt)*] $type:ty => |$value:ident, $words:ident| $add:expr) => {
        impl<$($generics)*> ToWords for $type {
            fn add_to(&self, $words: &mut CommandWords) {
                let $value = self;
                $add;
            }
        }
    };
}

to_words! {
    [] i8, i16, i32, i64, i128, isize, u16, u32, u64, u128, usize, f32, f64 => |number, words| words.push(number.to_string());
    [] bool => |flag, words| u8::from(*flag).add_to(words);
    [] str, String, Cow<'_, str> => |text, words| words.push(text.as_bytes());
    [] bytes::Bytes => |bytes, words| words.push(&bytes[..]);
    [] CommandWords => |others, words| others.0.add_to(words);
    [T: ToWords + ?Sized] &T, &mut T, Box<T>, std::sync::Arc<T> => |value, words| (**value).add_to(words);
    [T: ToWords] [T], Vec<T> => |values, words| T::add_all_to(values, words);
    [T: ToWords, const N: usize] [T; N] => |values, words| T::add_all_to(values, words);
    [T: ToWords] Option<T>, BTreeSet<T>, HashSet<T> => |values, words| values.iter().for_each(|value| value.add_to(words));
    [K: ToWords, V: ToWords] BTreeMap<K, V>, HashMap<K, V> => |map, words| map.iter().for_each(|pair| pair.add_to(words));
    [A: ToWords, B: ToWords] (A, B) => |pair, words| { pair.0.add_to(words); pair.1.add_to(words) };
    [A: ToWords, B: ToWords, C: ToWords] (A, B, C) => |all, words| (&all.0, (&all.1, &all.2)).add_to(words);
}

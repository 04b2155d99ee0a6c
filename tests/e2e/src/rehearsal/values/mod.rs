//! The model of the data. A *series* is one large value or many small ones, whose elements are numbered. Adding an element
//! removes the oldest, so the number of additions alone says what each key of the series must hold.

mod draw;
mod kinds;

pub use draw::{DataShape, ballast, draw};
pub use kinds::KINDS;

use std::ops::Range;
use std::sync::LazyLock;

/// The words of a command.
pub type Call = Vec<String>;

/// A call that reads, and the first words of its right reply. Without any, the reply must be empty.
pub type Read = (Call, Vec<String>);

/// Makes a `Call` of anything that can be printed.
macro_rules! call {
    ($($word:expr),+ $(,)?) => { vec![$($word.to_string()),+] };
}
pub(super) use call;

/// The size of the largest element.
pub const ELEMENT_BYTES_MAX: usize = 100_000;
/// An expiry that no run reaches, in Unix milliseconds.
pub const FAR_DEADLINE: u64 = 4_000_000_000_000;

/// Random letters, of which each element takes a part. LZF looks back 8 kB, and so finds nothing to compress.
static NOISE: LazyLock<String> = LazyLock::new(|| {
    let mut rng = fastrand::Rng::with_seed(0);
    (0..40 * ELEMENT_BYTES_MAX).map(|_| rng.alphanumeric()).collect()
});

/// The commands that write and read one kind of value.
#[derive(Debug)]
pub struct ValueKind {
    /// Its name in keys and in `REDOUBT_REHEARSAL_DATA`.
    pub name: &'static str,
    /// The keys and elements that it can have.
    pub form: Form,
    /// True if a snapshot reads a large value through a cursor. Otherwise a write meanwhile copies the whole value.
    pub has_cursor: bool,
    /// The most elements that a series can get in about a second.
    pub elements_max: u64,
    /// Returns the calls that prepare a key for its first element.
    pub create: fn(&Element<'_>) -> Vec<Call>,
    /// Returns the calls that add an element.
    pub add: fn(&Element<'_>) -> Vec<Call>,
    /// Returns the calls that remove the oldest element of a key.
    pub remove: fn(&Element<'_>) -> Vec<Call>,
    /// Returns the calls that read an element.
    pub read: fn(&Element<'_>) -> Vec<Read>,
    /// Returns the query for the size of an element's key, if the size is known.
    pub size: fn(&Element<'_>) -> Option<SizeQuery>,
}

/// The keys and elements that a kind of value can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// A key has any number of elements, each with a text of any size.
    Texts,
    /// As `Texts`, and some elements expire.
    ExpiringTexts,
    /// A key is one text, and some keys expire.
    ExpiringKeys,
    /// Elements are numbers or are only counted, so they take next to no memory.
    Figures,
}

/// A call that asks for the size of a key, and the right answer.
#[derive(Debug)]
pub struct SizeQuery {
    /// The call.
    pub call: Call,
    /// The word of the reply after which the size stands. Without one, the size is the first word.
    pub label: Option<&'static str>,
    /// The size that the key must have.
    pub size: u64,
}

/// Keys of one kind and size. Element `n` belongs to key `n % keys`.
#[derive(Clone, Debug)]
pub struct Series {
    /// The beginning of the names of its keys.
    pub name: String,
    /// The kind of its values.
    pub kind: &'static ValueKind,
    /// The number of its keys.
    pub keys: u64,
    /// The number of elements in each key.
    pub length: u64,
    /// The size of each element's text.
    pub element_bytes: usize,
    /// True if its keys expire at `FAR_DEADLINE`.
    pub has_deadline: bool,
}

impl Series {
    /// Returns the number of elements in all keys together.
    pub fn elements(&self) -> u64 {
        self.keys * self.length
    }

    /// Returns the bytes of text in one key.
    pub fn value_bytes(&self) -> u64 {
        if self.kind.form == Form::Figures { 0 } else { self.length * self.element_bytes as u64 }
    }

    /// Returns the key that counts the additions.
    pub fn counter(&self) -> String {
        format!("{}:added", self.name)
    }

    /// Returns the numbers of the elements that are there after so many additions.
    pub fn present(&self, added: u64) -> Range<u64> {
        added.saturating_sub(self.elements())..added
    }

    /// Returns one element, as it is after so many additions.
    pub fn element(&self, number: u64, added: u64) -> Element<'_> {
        Element { series: self, number, added }
    }

    /// Returns the calls that add these elements, and remove as many once the series is full.
    pub fn changes(&self, numbers: Range<u64>) -> Vec<Call> {
        let mut calls = Vec::new();
        for number in numbers {
            let element = self.element(number, number);
            if number < self.keys {
                calls.extend((self.kind.create)(&element));
            }
            calls.extend((self.kind.add)(&element));
            if number < self.keys && self.has_deadline {
                calls.push(call!["PEXPIREAT", element.key(), FAR_DEADLINE]);
            }
            if let Some(oldest) = number.checked_sub(self.elements()) {
                calls.extend((self.kind.remove)(&self.element(oldest, number)));
            }
        }
        calls
    }
}

/// One element of a series, at the moment at which the series has had `added` additions.
#[derive(Clone, Copy, Debug)]
pub struct Element<'s> {
    /// Its series.
    pub series: &'s Series,
    /// Its number in the series.
    pub number: u64,
    added: u64,
}

impl Element<'_> {
    /// Returns its key.
    pub fn key(&self) -> String {
        format!("{}:{}", self.series.name, self.number % self.series.keys)
    }

    /// Returns its name as a field or item.
    pub fn name(&self) -> String {
        format!("e{}", self.number)
    }

    /// Returns its text, which no other element of the series has.
    pub fn text(&self) -> String {
        let name = self.name() + "-";
        let start = self.figure() as usize % (NOISE.len() - ELEMENT_BYTES_MAX);
        let rest = self.series.element_bytes - name.len();
        name + &NOISE[start..start + rest]
    }

    /// Returns a random number that belongs to it.
    pub fn figure(&self) -> u32 {
        fastrand::Rng::with_seed(self.number ^ (self.series.element_bytes as u64) << 40).u32(..)
    }

    /// Returns the number of elements that its key has got before it.
    pub fn turn(&self) -> u64 {
        self.number / self.series.keys
    }

    /// Returns the number of older elements that its key still has.
    pub fn position(&self) -> u64 {
        (self.number - self.series.present(self.added).start) / self.series.keys
    }

    /// Returns the number of elements that its key has ever got.
    pub fn additions_to_key(&self) -> u64 {
        (self.added - self.number % self.series.keys).div_ceil(self.series.keys)
    }

    /// True if it expires a few seconds after it is written, so that a read may miss it.
    pub fn expires_soon(&self) -> bool {
        matches!(self.series.kind.form, Form::ExpiringTexts | Form::ExpiringKeys)
            && self.figure().is_multiple_of(32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_series_loses_its_oldest_element_with_each_new_one() {
        let kind = KINDS.iter().find(|kind| kind.name == "list").unwrap();
        let series =
            Series { name: "l".into(), kind, keys: 2, length: 3, element_bytes: 20, has_deadline: false };
        let commands =
            |numbers| Vec::from_iter(series.changes(numbers).iter().map(|call| call[..2].join(" ")));
        assert_eq!(commands(5..8), ["RPUSH l:1", "RPUSH l:0", "LPOP l:0", "RPUSH l:1", "LPOP l:1"]);
        assert_eq!(series.present(9), 3..9);
        let places = series.present(9).map(|number| series.element(number, 9));
        let places = Vec::from_iter(places.map(|element| (element.position(), element.additions_to_key())));
        assert_eq!(places, [(0, 4), (0, 5), (1, 4), (1, 5), (2, 4), (2, 5)]);
        assert_eq!(series.element(7, 9).text().len(), 20);
    }
}

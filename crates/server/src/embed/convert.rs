//! The conversion of replies to Rust types.

use super::error::QueryError;
use super::value::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::Hash;

/// A type that a reply converts to.
///
/// | Type | Takes |
/// |---|---|
/// | `()` | any reply without an error |
/// | integers, `f32`, `f64`, `String` | a number or a text |
/// | `bool` | 1 and `OK`; 0 and nil |
/// | `Vec<u8>`, `Bytes` | the bytes of a text, and not nil |
/// | `Option<T>` | nil, or what `T` takes |
/// | `Vec<T>`, sets, tuples | an array. Nil is an empty `Vec` or set |
/// | maps, `Vec<(A, B)>` | an array of pairs, or of keys and values in turn |
/// | [`Value`] | any reply but an error. Errors inside of an array stay there |
pub trait FromValue: Sized {
    /// Converts a reply that is no error.
    ///
    /// # Errors
    /// If it does not fit this type, or has an error among its elements.
    fn from_value(value: Value) -> Result<Self, QueryError>;

    /// Converts a reply to several values. Bytes and tuples have ways of their own.
    #[doc(hidden)]
    fn all_from_value(value: Value) -> Result<Vec<Self>, QueryError> {
        elements_of::<Vec<Self>>(value)?.into_iter().map(Value::convert).collect()
    }
}

impl Value {
    /// Converts the reply to a Rust type.
    ///
    /// ```
    /// # use redoubt_server::Value;
    /// assert_eq!(Value::Text(b"1.5".to_vec()).convert::<f64>(), Ok(1.5));
    /// assert_eq!(Value::Null.convert::<Option<String>>(), Ok(None));
    /// assert!(Value::Null.convert::<String>().is_err());
    /// ```
    ///
    /// # Errors
    /// If the reply is an error, or does not fit the type.
    pub fn convert<T: FromValue>(self) -> Result<T, QueryError> {
        match self {
            Value::Error(text) => Err(QueryError::of_reply(text)),
            value => T::from_value(value),
        }
    }
}

/// Returns the error for a reply that is no `T`. It does not quote the reply, which may be large or secret.
fn misfit<T>(value: &Value) -> QueryError {
    let found = match value {
        Value::Null => "nil",
        Value::Int(_) => "an integer",
        Value::Text(_) => "a string",
        Value::Array(_) => "an array",
        Value::Error(_) => "an error",
    };
    QueryError::Conversion { expected: std::any::type_name::<T>(), found }
}

fn elements_of<T>(value: Value) -> Result<Vec<Value>, QueryError> {
    match value {
        Value::Array(elements) => Ok(elements),
        Value::Null => Ok(Vec::new()),
        other => Err(misfit::<T>(&other)),
    }
}

fn parse<T: std::str::FromStr>(value: &Value) -> Result<T, QueryError> {
    let parsed = match value {
        Value::Int(number) => number.to_string().parse().ok(),
        other => other.as_str().and_then(|text| text.parse().ok()),
    };
    parsed.ok_or_else(|| misfit::<T>(value))
}

macro_rules! from_text {
    ($($type:ty),*) => {$(
        impl FromValue for $type {
            fn from_value(value: Value) -> Result<$type, QueryError> {
                parse(&value)
            }
        }
    )*};
}

from_text!(i8, i16, i32, i64, i128, isize, u16, u32, u64, u128, usize, f32, f64, String);

impl FromValue for u8 {
    fn from_value(value: Value) -> Result<u8, QueryError> {
        parse(&value)
    }

    fn all_from_value(value: Value) -> Result<Vec<u8>, QueryError> {
        match value {
            Value::Text(bytes) => Ok(bytes),
            Value::Array(elements) => elements.into_iter().map(Value::convert).collect(),
            other => Err(misfit::<Vec<u8>>(&other)),
        }
    }
}

impl FromValue for bytes::Bytes {
    fn from_value(value: Value) -> Result<bytes::Bytes, QueryError> {
        u8::all_from_value(value).map(Into::into)
    }
}

impl FromValue for bool {
    fn from_value(value: Value) -> Result<bool, QueryError> {
        match value.as_int() {
            Some(number @ (0 | 1)) => Ok(number == 1),
            _ if value == "OK" => Ok(true),
            _ if value == Value::Null => Ok(false),
            _ => Err(misfit::<bool>(&value)),
        }
    }
}

impl FromValue for () {
    fn from_value(value: Value) -> Result<(), QueryError> {
        let mut unseen = vec![value];
        while let Some(value) = unseen.pop() {
            match value {
                Value::Array(elements) => unseen.extend(elements.into_iter().rev()),
                Value::Error(text) => return Err(QueryError::of_reply(text)),
                _ => {}
            }
        }
        Ok(())
    }
}

impl FromValue for Value {
    fn from_value(value: Value) -> Result<Value, QueryError> {
        Ok(value)
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: Value) -> Result<Option<T>, QueryError> {
        (value != Value::Null).then(|| value.convert()).transpose()
    }
}

impl<T: FromValue> FromValue for Vec<T> {
    fn from_value(value: Value) -> Result<Vec<T>, QueryError> {
        T::all_from_value(value)
    }
}

macro_rules! from_elements {
    ($([$($generics:tt)*] $type:ty, of $element:ty;)*) => {$(
        impl<$($generics)*> FromValue for $type {
            fn from_value(value: Value) -> Result<$type, QueryError> {
                let elements = Value::Array(elements_of::<$type>(value)?);
                <$element>::all_from_value(elements).map(FromIterator::from_iter)
            }
        }
    )*};
}

from_elements! {
    [T: FromValue + Ord] BTreeSet<T>, of T;
    [T: FromValue + Eq + Hash] HashSet<T>, of T;
    [K: FromValue + Ord, V: FromValue] BTreeMap<K, V>, of (K, V);
    [K: FromValue + Eq + Hash, V: FromValue] HashMap<K, V>, of (K, V);
}

/// Converts an array to tuples of `size` elements each. The array has an array for each, or their elements in turn.
fn tuples<T: FromValue>(value: Value, size: usize) -> Result<Vec<T>, QueryError> {
    let elements = elements_of::<Vec<T>>(value)?;
    if elements.iter().all(|element| matches!(element, Value::Array(_))) {
        return elements.into_iter().map(Value::convert).collect();
    }
    let (count, mut elements) = (elements.len().div_ceil(size), elements.into_iter());
    (0..count).map(|_| Value::Array(elements.by_ref().take(size).collect()).convert()).collect()
}

macro_rules! from_tuples {
    ($($size:literal: $($type:ident $element:ident),+;)*) => {$(
        impl<$($type: FromValue),+> FromValue for ($($type,)+) {
            fn from_value(value: Value) -> Result<Self, QueryError> {
                let error = misfit::<Self>(&value);
                let [$($element),+] = elements_of::<Self>(value)?.try_into().map_err(|_| error)?;
                Ok(($($element.convert::<$type>()?,)+))
            }

            fn all_from_value(value: Value) -> Result<Vec<Self>, QueryError> {
                tuples(value, $size)
            }
        }
    )*};
}

from_tuples! {
    1: A a;
    2: A a, B b;
    3: A a, B b, C c;
    4: A a, B b, C c, D d;
    5: A a, B b, C c, D d, E e;
    6: A a, B b, C c, D d, E e, F f;
    7: A a, B b, C c, D d, E e, F f, G g;
    8: A a, B b, C c, D d, E e, F f, G g, H h;
}

//! Records that can gain fields. bincode knows a field only by its position, so a record is written as a list of numbered fields,
//! each encoded by itself. A reader skips the numbers that it does not know.

use bincode::Options;
use serde::{Serialize, de, ser};

/// The fields of a record: their numbers, and their encoded values.
pub(crate) type NumberedFields = Vec<(u16, Vec<u8>)>;

pub(crate) fn encode_field<E: ser::Error>(value: &impl Serialize) -> Result<Vec<u8>, E> {
    bincode::options().serialize(value).map_err(E::custom)
}

pub(crate) fn decode_field<T: de::DeserializeOwned, E: de::Error>(
    fields: &NumberedFields,
    number: u16,
) -> Result<Option<T>, E> {
    let found = fields.iter().find(|(known, _)| *known == number);
    found.map(|(_, bytes)| bincode::options().deserialize(bytes).map_err(E::custom)).transpose()
}

/// Implements serde's traits for a struct, all of whose fields must be listed. An optional field that is absent gets its
/// default. A number is never used again, and the type behind it never changes.
macro_rules! record {
    ($name:ident { required: $($number:literal $field:ident),*; optional: $($later:literal $optional:ident),* }) => {
        impl serde::Serialize for $name {
            #[deny(unreachable_patterns, reason = "two fields have the same number")]
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                #[allow(clippy::manual_range_patterns, reason = "each number is to be checked")]
                const _: bool = matches!(0, $(| $number)* $(| $later)*);
                let fields: $crate::record::NumberedFields = vec![
                    $(($number, $crate::record::encode_field(&self.$field)?),)*
                    $(($later, $crate::record::encode_field(&self.$optional)?),)*
                ];
                serde::Serialize::serialize(&fields, serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<$name, D::Error> {
                let fields: $crate::record::NumberedFields = serde::Deserialize::deserialize(deserializer)?;
                Ok($name {
                    $($field: $crate::record::decode_field(&fields, $number)?
                        .ok_or_else(|| <D::Error as serde::de::Error>::missing_field(stringify!($field)))?,)*
                    $($optional: $crate::record::decode_field(&fields, $later)?.unwrap_or_default(),)*
                })
            }
        }
    };
}

pub(crate) use record;

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    struct Earlier {
        id: u64,
    }
    record!(Earlier { required: 1 id; optional: });

    #[derive(Debug, PartialEq)]
    struct Later {
        id: u64,
        name: String,
    }
    record!(Later { required: 1 id; optional: 2 name });

    fn read_as<T: de::DeserializeOwned>(value: &impl Serialize) -> Option<T> {
        bincode::options().deserialize(&bincode::options().serialize(value).unwrap()).ok()
    }

    #[test]
    fn versions_with_more_and_with_fewer_fields_read_each_other() {
        assert_eq!(read_as(&(Later { id: 7, name: "a".into() }, 9)), Some((Earlier { id: 7 }, 9)));
        assert_eq!(read_as(&Earlier { id: 7 }), Some(Later { id: 7, name: String::new() }));
        assert_eq!(read_as::<Earlier>(&NumberedFields::new()), None);
    }
}

//! Number formats of packed arrays: all elements are integers of 8 to 64 bits, or floats of 16 to 64.

use crate::float::Float;
use crate::number::Number;
use redoubt_datatype::half;

/// Type of the numbers in a packed array.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum NumberFormat {
    Int8,
    Int16,
    Int32,
    Int64,
    Half,
    Brain,
    Float32,
    Float64,
    /// In these three, each float stands for its shortest decimal (`Float::shortest`).
    DecimalHalf,
    DecimalBrain,
    Decimal32,
}

const LANES: [NumberFormat; 11] = [
    NumberFormat::Int8,
    NumberFormat::Int16,
    NumberFormat::Int32,
    NumberFormat::Int64,
    NumberFormat::Half,
    NumberFormat::Brain,
    NumberFormat::Float32,
    NumberFormat::Float64,
    NumberFormat::DecimalHalf,
    NumberFormat::DecimalBrain,
    NumberFormat::Decimal32,
];

impl NumberFormat {
    pub(crate) fn from_index(index: u8) -> NumberFormat {
        LANES[usize::from(index)]
    }

    /// Bytes of a number.
    #[inline]
    pub(crate) fn width(self) -> usize {
        match self {
            NumberFormat::Int8 => 1,
            NumberFormat::Int16 | NumberFormat::Half | NumberFormat::Brain => 2,
            NumberFormat::DecimalHalf | NumberFormat::DecimalBrain => 2,
            NumberFormat::Int32 | NumberFormat::Float32 | NumberFormat::Decimal32 => 4,
            NumberFormat::Int64 | NumberFormat::Float64 => 8,
        }
    }

    /// For a format of decimals, returns the type of its floats and the format that stores them.
    fn of_decimals(self) -> Option<(Float, NumberFormat)> {
        match self {
            NumberFormat::DecimalHalf => Some((Float::Fp16, NumberFormat::Half)),
            NumberFormat::DecimalBrain => Some((Float::Bf16, NumberFormat::Brain)),
            NumberFormat::Decimal32 => Some((Float::Fp32, NumberFormat::Float32)),
            _ => None,
        }
    }

    /// Returns the narrowest format that holds this number exactly; `None` for an integer above `i64::MAX`.
    fn of(number: Number) -> Option<NumberFormat> {
        Some(match number {
            Number::Large(_) => return None,
            Number::Int(value) if i8::try_from(value).is_ok() => NumberFormat::Int8,
            Number::Int(value) if i16::try_from(value).is_ok() => NumberFormat::Int16,
            Number::Int(value) if i32::try_from(value).is_ok() => NumberFormat::Int32,
            Number::Int(_) => NumberFormat::Int64,
            Number::Float(value) => match single(value) {
                None => NumberFormat::Float64,
                Some(value) if fits_half(value) => NumberFormat::Half,
                Some(value) if value.to_bits() & 0xFFFF == 0 => NumberFormat::Brain,
                Some(_) => NumberFormat::Float32,
            },
        })
    }

    /// Returns the narrowest format that holds all numbers of both formats; `None` if one is for integers and one for
    /// floats.
    fn join(self, other: NumberFormat) -> Option<NumberFormat> {
        let (low, high) = (self.min(other), self.max(other));
        match (low, high) {
            _ if low == high => Some(low),
            _ if low <= NumberFormat::Int64 && high >= NumberFormat::Half => None,
            (NumberFormat::Half, NumberFormat::Brain) => Some(NumberFormat::Float32),
            _ => Some(high),
        }
    }

    /// Returns the narrowest format that holds all the numbers. A `None` item stands for a value that is not a number.
    pub(crate) fn common(numbers: impl Iterator<Item = Option<Number>> + Clone) -> Option<NumberFormat> {
        let mut common = None;
        for number in numbers.clone() {
            let lane = NumberFormat::of(number?)?;
            common = Some(common.map_or(Some(lane), |common| lane.join(common))?);
        }
        let exact = common?;
        let mut narrower =
            LANES.into_iter().filter(|lane| lane.of_decimals().is_some() && lane.width() < exact.width());
        narrower.find(|lane| numbers.clone().flatten().all(|number| lane.has(number))).or(common)
    }

    /// True if the format represents this number exactly.
    pub(crate) fn has(self, number: Number) -> bool {
        match self.of_decimals() {
            Some((float, _)) => {
                matches!(number, Number::Float(value) if float.shortest(value) == Some(value))
            }
            None => NumberFormat::of(number).and_then(|lane| lane.join(self)) == Some(self),
        }
    }

    /// Appends a number, which this format must be able to hold.
    pub(crate) fn write(self, number: Number, out: &mut Vec<u8>) {
        let whole = match number {
            Number::Int(value) => value,
            Number::Large(_) | Number::Float(_) => 0,
        };
        let float = number.as_f64();
        match self {
            NumberFormat::Int8 => out.push(whole as u8),
            NumberFormat::Int16 => out.extend_from_slice(&(whole as i16).to_le_bytes()),
            NumberFormat::Int32 => out.extend_from_slice(&(whole as i32).to_le_bytes()),
            NumberFormat::Int64 => out.extend_from_slice(&whole.to_le_bytes()),
            NumberFormat::Half => out.extend_from_slice(&half::narrow(float).to_le_bytes()),
            NumberFormat::Brain => {
                out.extend_from_slice(&((float as f32).to_bits() >> 16).to_le_bytes()[..2])
            }
            NumberFormat::Float32 => out.extend_from_slice(&(float as f32).to_le_bytes()),
            NumberFormat::Float64 => out.extend_from_slice(&float.to_le_bytes()),
            NumberFormat::DecimalHalf | NumberFormat::DecimalBrain | NumberFormat::Decimal32 => {
                let (kind, stored) = self.of_decimals().expect("these are the formats of decimals");
                stored.write(Number::Float(kind.round(float).expect("the format holds the number")), out);
            }
        }
    }

    /// Decodes a number in this format from the beginning of `bytes`.
    #[inline]
    pub(crate) fn read(self, bytes: &[u8]) -> Number {
        match self {
            NumberFormat::Int8 => Number::Int((bytes[0] as i8).into()),
            NumberFormat::Int16 => Number::Int(i16::from_le_bytes(first(bytes)).into()),
            NumberFormat::Int32 => Number::Int(i32::from_le_bytes(first(bytes)).into()),
            NumberFormat::Int64 => Number::Int(i64::from_le_bytes(first(bytes))),
            NumberFormat::Half => Number::Float(half::widen(first(bytes)).into()),
            NumberFormat::Brain => {
                Number::Float(f32::from_bits(u32::from(u16::from_le_bytes(first(bytes))) << 16).into())
            }
            NumberFormat::Float32 => Number::Float(f32::from_le_bytes(first(bytes)).into()),
            NumberFormat::Float64 => Number::Float(f64::from_le_bytes(first(bytes))),
            NumberFormat::DecimalHalf | NumberFormat::DecimalBrain | NumberFormat::Decimal32 => {
                self.read_decimal(bytes)
            }
        }
    }

    #[inline(never)]
    fn read_decimal(self, bytes: &[u8]) -> Number {
        let decimal =
            self.of_decimals().and_then(|(float, stored)| float.shortest(stored.read(bytes).as_f64()));
        Number::Float(decimal.expect("a format of decimals stores finite floats"))
    }
}

/// Returns the first `N` bytes, which must exist.
#[inline]
pub(crate) fn first<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *bytes.first_chunk().expect("a packed value is whole")
}

/// Converts to a 32-bit float, if that is lossless.
pub(crate) fn single(value: f64) -> Option<f32> {
    let single = value as f32;
    (f64::from(single).to_bits() == value.to_bits()).then_some(single)
}

/// True if a 16-bit float holds the value exactly. Subnormal numbers are left out.
fn fits_half(value: f32) -> bool {
    const NORMAL: std::ops::RangeInclusive<f32> = 1.0 / 16_384.0..=65_504.0;
    // A 16-bit float has 13 bits of precision less.
    value == 0.0 || NORMAL.contains(&value.abs()) && value.to_bits().trailing_zeros() >= 13
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_are_the_narrowest_that_lose_nothing() {
        let floats = |all: &[f64]| NumberFormat::common(all.iter().map(|one| Some(Number::Float(*one))));
        let ints = |all: &[i64]| NumberFormat::common(all.iter().map(|one| Some(Number::Int(*one))));
        assert_eq!(ints(&[1, -128]), Some(NumberFormat::Int8));
        assert_eq!(ints(&[1, 128]), Some(NumberFormat::Int16));
        assert_eq!(ints(&[1 << 40, 1]), Some(NumberFormat::Int64));
        assert_eq!(floats(&[0.5, 65504.0, -0.0]), Some(NumberFormat::Half));
        assert_eq!(floats(&[65536.0, 3.0e38_f32.into()]), Some(NumberFormat::Float32));
        assert_eq!(floats(&[65536.0]), Some(NumberFormat::Brain));
        assert_eq!(floats(&[65536.0, 1.0009765625]), Some(NumberFormat::Float32));
        assert_eq!(floats(&[0.5, 0.1]), Some(NumberFormat::DecimalHalf));
        assert_eq!(floats(&[0.5, 0.123456]), Some(NumberFormat::Decimal32));
        assert_eq!(floats(&[0.1f32.into(), 0.1]), Some(NumberFormat::Float64));
        assert_eq!(NumberFormat::common([Some(Number::Int(1)), Some(Number::Float(1.0))].into_iter()), None);
        assert_eq!(NumberFormat::common([Some(Number::Int(1)), None].into_iter()), None);
        assert_eq!(NumberFormat::common([Some(Number::Large(u64::MAX))].into_iter()), None);
    }

    #[test]
    fn numbers_read_back_from_the_lane_they_are_in() {
        let floats = [0.0, -0.0, 1.0, -2.5, 65504.0, 6.103515625e-5, 65536.0, 1e-40, 0.1, f64::MAX, 1e300];
        for number in floats {
            let lane = NumberFormat::of(Number::Float(number)).expect("every double has one");
            let mut out = Vec::new();
            lane.write(Number::Float(number), &mut out);
            assert_eq!(out.len(), lane.width());
            assert_eq!(lane.read(&out).as_f64().to_bits(), number.to_bits(), "{number} as {lane:?}");
        }
        for number in [0, -1, 127, 128, -32768, 32768, i64::from(i32::MIN), i64::MAX, i64::MIN] {
            let lane = NumberFormat::of(Number::Int(number)).expect("every integer has one");
            let mut out = Vec::new();
            lane.write(Number::Int(number), &mut out);
            assert!(matches!(lane.read(&out), Number::Int(read) if read == number), "{number} as {lane:?}");
        }
    }
}

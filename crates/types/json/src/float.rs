//! Types of floats that arrays of numbers can be rounded to.

/// Floating-point precision that a client has chosen for arrays of numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Float {
    /// 16 bits of which 8 are the exponent.
    Bf16,
    /// 16 bits.
    Fp16,
    /// 32 bits.
    Fp32,
    /// 64 bits.
    Fp64,
}

impl Float {
    /// All types.
    pub const ALL: [Float; 4] = [Float::Bf16, Float::Fp16, Float::Fp32, Float::Fp64];

    /// The name in calls.
    pub fn name(self) -> &'static str {
        match self {
            Float::Bf16 => "BF16",
            Float::Fp16 => "FP16",
            Float::Fp32 => "FP32",
            Float::Fp64 => "FP64",
        }
    }

    /// The nearest number of this type, `None` beyond its largest.
    pub(crate) fn round(self, value: f64) -> Option<f64> {
        // Bits behind the leading one, and the smallest exponent.
        let (digits, lowest, largest) = match self {
            Float::Bf16 => (7, -126, f64::from(f32::from_bits(0x7F7F_0000))),
            Float::Fp16 => (10, -14, 65504.0),
            Float::Fp32 => (23, -126, f64::from(f32::MAX)),
            Float::Fp64 => return Some(value),
        };
        let exponent = ((value.to_bits() >> 52 & 0x7FF) as i32 - 1023).max(lowest);
        let unit = f64::from_bits(((1023 + exponent - digits) as u64) << 52);
        let rounded = nearest_whole(value / unit) * unit;
        (rounded.abs() <= largest).then_some(rounded)
    }

    /// Rounds a number to this type, and returns the decimal with the fewest digits that rounds to the same: 0.2 and not
    /// 0.20000000298023224. Redis shows its floats so, except the whole numbers of 16 bits.
    pub(crate) fn shortest(self, value: f64) -> Option<f64> {
        let rounded = self.round(value)?;
        if rounded == 0.0 || self == Float::Fp64 || self != Float::Fp32 && rounded.fract() == 0.0 {
            return Some(rounded);
        }
        // The decimal exponent, without a logarithm, which may differ between machines. 1233 / 4096 is that of 2.
        let above = ((((rounded.to_bits() >> 52 & 0x7FF) as i32 - 1023) * 1233) >> 12) + 1;
        let magnitude = above - i32::from(scaled(rounded.abs(), -above) < 1.0);
        // Decimals of up to six digits survive 32 bits, so the nearest one with six is also the shortest.
        let fewest = if self == Float::Fp32 && (rounded as f32).is_normal() { 5 } else { 0 };
        let mut decimals = (fewest - magnitude..9 - magnitude)
            .map(|places| scaled(nearest_whole(scaled(rounded, places)), -places));
        decimals.find(|decimal| self.round(*decimal) == Some(rounded)).or(Some(rounded))
    }
}

/// Rounds a number below 2^52, with ties to even. `round_ties_even` is a library call on plain x86-64.
fn nearest_whole(value: f64) -> f64 {
    const UNITS_ONLY: f64 = (1u64 << 52) as f64;
    (value.abs() + UNITS_ONLY - UNITS_ONLY).copysign(value)
}

/// Returns a number times ten to the power of `exponent`. For a whole number that is the double which its decimal text gives.
fn scaled(value: f64, exponent: i32) -> f64 {
    /// The powers of ten that a double holds exactly.
    const POWERS: [f64; 23] = [
        1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17,
        1e18, 1e19, 1e20, 1e21, 1e22,
    ];
    match POWERS.get(exponent.unsigned_abs() as usize) {
        Some(power) if exponent >= 0 => value * power,
        Some(power) => value / power,
        None if value.fract() == 0.0 && value.abs() < 1e15 => {
            format!("{}e{exponent}", value as i64).parse().unwrap_or(value)
        }
        None => scaled(scaled(value, exponent / 2), exponent - exponent / 2),
    }
}

#[cfg(test)]
mod tests {
    use super::Float;
    use crate::Document;

    #[test]
    fn the_shortest_decimal_is_the_first_printed_one_that_rounds_back() {
        let values = (0..u32::MAX).step_by(40_009).map(f32::from_bits).filter(|value| value.is_finite());
        for value in values.map(f64::from) {
            for float in [Float::Bf16, Float::Fp16, Float::Fp32] {
                let mut printed =
                    (0..17).filter_map(|digits| format!("{:.digits$e}", float.round(value)?).parse().ok());
                let whole =
                    float.round(value).filter(|rounded| float != Float::Fp32 && rounded.fract() == 0.0);
                let expected =
                    whole.or_else(|| printed.find(|decimal| float.round(*decimal) == float.round(value)));
                assert_eq!(float.shortest(value), expected, "{value:e} as {float:?}");
            }
        }
    }

    #[test]
    fn rounded_arrays_stay_small_when_their_text_is_read_again() {
        let numbers: Vec<f64> = (0..1000).map(|at| f64::from(at).sin().powi(3)).collect();
        for (float, width) in [(Float::Bf16, 2), (Float::Fp16, 2), (Float::Fp32, 4), (Float::Fp64, 8)] {
            let rounded = Document::parse_floats(format!("{numbers:?}").as_bytes(), float).unwrap();
            let again = Document::parse(&rounded.root().to_text()).unwrap();
            let read = again.root().children().map(|node| node.number().map(|number| number.as_f64()));
            assert!(read.eq(numbers.iter().map(|number| float.shortest(*number))), "{float:?}");
            assert_eq!(
                [rounded, again].map(|document| document.root().size() / 1000),
                [width; 2],
                "{float:?}"
            );
        }
    }
}

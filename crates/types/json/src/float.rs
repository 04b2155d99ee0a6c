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
        let unit = 2f64.powi(exponent - digits);
        let rounded = (value / unit).round_ties_even() * unit;
        (rounded.abs() <= largest).then_some(rounded)
    }
}

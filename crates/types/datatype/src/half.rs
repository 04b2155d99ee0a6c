//! 16-bit floats (IEEE 754 binary16). The `half` crate may round a double twice, depending on the processor, and replicas
//! must get the same bits.

/// Returns the bits of the nearest 16-bit float, or those of infinity beyond the largest one.
#[inline]
pub fn narrow(number: f64) -> u16 {
    let exponent = ((number.to_bits() >> 52 & 0x7FF) as i32 - 1023).max(-14);
    let units_per_one = f64::from_bits(((1023 + 10 - exponent) as u64) << 52);
    let units = (number.abs() * units_per_one).round_ties_even() as i32;
    u16::from(number.is_sign_negative()) << 15
        | units.saturating_add((exponent + 14) << 10).min(0x7C00) as u16
}

/// Converts a finite 16-bit float, in steps that vector instructions have.
#[inline(always)]
pub fn widen(half: [u8; 2]) -> f32 {
    let half = u32::from(u16::from_le_bytes(half));
    let (sign, rest) = ((half & 0x8000) << 16, half & 0x7FFF);
    let subnormal = (rest as i32 as f32 * (1.0 / 16_777_216.0)).to_bits();
    f32::from_bits(sign | if rest < 0x400 { subnormal } else { (rest << 13) + (112 << 23) })
}

/// True unless the 16-bit float is an infinity or NaN.
#[inline]
pub fn is_finite(half: [u8; 2]) -> bool {
    half[1] & 0x7C != 0x7C
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_are_converted_exactly() {
        for half in (0..0x7C00u16).chain(0x8000..0xFC00) {
            assert_eq!(narrow(widen(half.to_le_bytes()).into()), half);
        }
        assert_eq!(
            [1.0, -2.0, 0.1, 65504.0, 65520.0, 6e-8].map(narrow),
            [0x3C00, 0xC000, 0x2E66, 0x7BFF, 0x7C00, 1]
        );
    }
}

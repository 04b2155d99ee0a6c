//! Numbers: integers of 64 bits stay integers, all others are doubles.

/// A JSON number: a signed or unsigned 64-bit integer, or a finite double.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    /// A signed integer.
    Int(i64),
    /// An integer beyond `i64::MAX`.
    Large(u64),
    /// Any other number.
    Float(f64),
}

impl Number {
    /// The nearest double.
    pub fn as_f64(self) -> f64 {
        match self {
            Number::Int(value) => value as f64,
            Number::Large(value) => value as f64,
            Number::Float(value) => value,
        }
    }

    /// Returns true if the number is stored as an integer. A float such as `1.0` is not, even if it has no fraction.
    pub fn is_integer(self) -> bool {
        !matches!(self, Number::Float(_))
    }

    /// Appends its text: digits, or the shortest that reads as the same double.
    pub fn write(self, out: &mut Vec<u8>) {
        match self {
            Number::Int(value) => out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes()),
            Number::Large(value) => out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes()),
            Number::Float(value) => out.extend_from_slice(ryu::Buffer::new().format_finite(value).as_bytes()),
        }
    }

    /// Returns the sum: an integer if both are and it fits, otherwise a double; `None` if that is not finite.
    pub fn plus(self, other: Number) -> Option<Number> {
        self.calculate(other, i64::checked_add, |a, b| a + b)
    }

    /// Returns the difference: an integer if both are and it fits, otherwise a double; `None` if that is not finite.
    pub fn minus(self, other: Number) -> Option<Number> {
        self.calculate(other, i64::checked_sub, |a, b| a - b)
    }

    /// Returns the product: an integer if both are and it fits, otherwise a double; `None` if that is not finite.
    pub fn times(self, other: Number) -> Option<Number> {
        self.calculate(other, i64::checked_mul, |a, b| a * b)
    }

    /// Raises the number to a power: an integer if both are and the result is one that fits, otherwise a double; `None`
    /// if that is not finite.
    pub fn power(self, other: Number) -> Option<Number> {
        let whole = |base: i64, exponent: i64| base.checked_pow(u32::try_from(exponent).ok()?);
        self.calculate(other, whole, f64::powf)
    }

    /// Returns the quotient, always a double; `None` if it is not finite.
    pub fn over(self, other: Number) -> Option<Number> {
        finite(self.as_f64() / other.as_f64())
    }

    /// Returns the remainder, with the sign of the dividend; `None` for a divisor of zero.
    pub fn modulo(self, other: Number) -> Option<Number> {
        self.calculate(other, i64::checked_rem, |a, b| a % b)
    }

    fn calculate(
        self,
        other: Number,
        whole: impl Fn(i64, i64) -> Option<i64>,
        float: impl Fn(f64, f64) -> f64,
    ) -> Option<Number> {
        if let (Number::Int(a), Number::Int(b)) = (self, other)
            && let Some(result) = whole(a, b)
        {
            return Some(Number::Int(result));
        }
        finite(float(self.as_f64(), other.as_f64()))
    }
}

fn finite(value: f64) -> Option<Number> {
    value.is_finite().then_some(Number::Float(value))
}

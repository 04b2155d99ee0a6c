//! Elements with their distances.

/// Sign bit of a float.
const SIGN: u32 = 1 << 31;

/// An element's number and its distance from a vector, packed into one `u64`. Nearer ones sort first; of equally near
/// ones, the older.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Near(u64);

impl Near {
    #[inline]
    pub(crate) fn new(distance: f32, element: u32) -> Near {
        // With these bits turned over, floats of either sign are in the order of their bits.
        let bits = distance.to_bits();
        Near(u64::from(bits ^ ((bits as i32 >> 31) as u32 | SIGN)) << 32 | u64::from(element))
    }

    /// Number of the element.
    #[inline]
    pub fn element(self) -> u32 {
        self.0 as u32
    }

    /// Distance of the element.
    #[inline]
    pub fn distance(self) -> f32 {
        let bits = (self.0 >> 32) as u32;
        f32::from_bits(bits ^ ((!bits as i32 >> 31) as u32 | SIGN))
    }
}

#[cfg(test)]
mod tests {
    use super::Near;

    #[test]
    fn nearer_ones_come_first() {
        let sorted = [(-0.1, 5), (0.0, 6), (1e-20, 1), (0.5, 2), (0.5, 3), (2.0, 0)];
        let near = sorted.map(|(distance, element)| Near::new(distance, element));
        assert!(near.is_sorted() && near[0].distance() == -0.1 && near[5].distance() == 2.0);
        assert_eq!(near[4].element(), 3);
    }
}

//! Random projection: long vectors become shorter ones that are about as far from each other.

/// Projection matrix that reduces the dimensions of vectors.
#[derive(Clone, Debug, PartialEq)]
pub struct Projection {
    /// Numbers of a vector that comes in.
    input: usize,
    /// A row for each number that comes out.
    matrix: Vec<f32>,
}

/// Next number of a sequence that is the same everywhere.
fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let mut mixed = *state;
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ mixed >> 31
}

/// Returns the nearest finite number, since a sum of large ones may overflow.
pub fn finite(number: f32) -> f32 {
    if number.is_nan() { 0.0 } else { number.clamp(f32::MIN, f32::MAX) }
}

impl Projection {
    /// Creates the pseudo-random matrix that projects `input` dimensions to `output`. It is the same each time, since
    /// all nodes of a deployment need the same one.
    pub fn new(input: usize, output: usize) -> Projection {
        let mut state = (input as u64) << 32 | output as u64;
        let scale = (3.0 / output as f64).sqrt() / f64::from(1u32 << 31);
        let number = |_| (f64::from((next(&mut state) >> 32) as u32 as i32) * scale) as f32;
        Projection { input, matrix: (0..input * output).map(number).collect() }
    }

    /// The matrix of a file, row by row; `None` if its size is not that of any.
    pub fn from_bytes(input: usize, output: usize, bytes: &[u8]) -> Option<Projection> {
        let (numbers, rest) = bytes.as_chunks();
        let is_whole = input > 0 && rest.is_empty() && input.checked_mul(output) == Some(numbers.len());
        let matrix = || numbers.iter().map(|bytes| f32::from_le_bytes(*bytes)).collect();
        is_whole.then(|| Projection { input, matrix: matrix() })
    }

    /// The matrix as `from_bytes` takes it.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.matrix.iter().flat_map(|number| number.to_le_bytes()).collect()
    }

    /// Returns the dimension of input vectors.
    pub fn input(&self) -> usize {
        self.input
    }

    /// Returns the vector projected to the smaller dimension.
    pub fn apply(&self, vector: &[f32]) -> Vec<f32> {
        let dot = crate::kernel::kernels().dot;
        self.matrix.chunks_exact(self.input).map(|row| finite(dot(row, vector))).collect()
    }

    pub(crate) fn mem_usage(&self) -> usize {
        size_of::<f32>() * self.matrix.capacity()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_and_angles_nearly_stay() {
        let projection = Projection::new(1000, 200);
        let mut rng = fastrand::Rng::with_seed(1);
        let mut vector = || -> Vec<f32> { (0..1000).map(|_| rng.f32() - 0.5).collect() };
        let dot = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f32>();
        for _ in 0..20 {
            let (a, b) = (vector(), vector());
            let (short_a, short_b) = (projection.apply(&a), projection.apply(&b));
            let length = dot(&a, &a);
            assert!((dot(&short_a, &short_a) / length - 1.0).abs() < 0.4);
            assert!((dot(&short_a, &short_b) - dot(&a, &b)).abs() / length < 0.4);
        }
        assert_eq!(Projection::from_bytes(1000, 200, &projection.to_bytes()), Some(projection));
        assert_eq!(Projection::from_bytes(2, 1, &[0; 12]), None);
        assert_eq!(Projection::from_bytes(usize::MAX, 2, &[0; 8]), None);
    }
}

//! Copies of vectors with four bits for each number, an eighth of their size. A scan reads these, and only the few vectors that they
//! cannot rule out. Each copy knows its rounding error, so the results are those of reading all.

use crate::kernel::{NIBBLE_BLOCK, kernels};
use crate::metric::{Metric, RawVector, VectorFormat};
use crate::rows::Rows;

/// The code that stands for 0 lies between the 16 codes.
const MIDDLE: f32 = 7.5;
/// Greatest amount of a number of a query.
const QUERY_MAX: f32 = 127.0;
/// Allowance for the rounding of floats, as a share of the lengths of the vectors.
const SLACK: f32 = 1e-3;

/// The relation of rounded numbers to their vector.
#[derive(Clone, Copy, Debug, Default)]
struct Rounding {
    /// Difference between two successive codes.
    step: f32,
    /// Length of the vector.
    length: f32,
    /// Length of the difference between the vector and its rounded form.
    error: f32,
}

/// Rounds numbers to `step * (code - offset)`, where the greatest amount becomes `most` steps. The codes are padded to whole blocks.
fn round(numbers: &[f32], most: f32, offset: f32) -> (Vec<i16>, Rounding) {
    let greatest = f32::from_bits(numbers.iter().map(|number| number.abs().to_bits()).max().unwrap_or(0));
    let step = (greatest / most).max(f32::MIN_POSITIVE);
    // A cast cuts the fraction off, which rounds a number that is positive and half a step larger.
    let shift = most - offset;
    let mut codes: Vec<i16> =
        numbers.iter().map(|number| (number / step + most + 0.5) as i16 - shift as i16).collect();
    let errors: Vec<f32> = numbers
        .iter()
        .zip(&codes)
        .map(|(number, code)| number - step * (f32::from(*code) - offset))
        .collect();
    let length = |numbers| (kernels().dot)(numbers, numbers).sqrt();
    codes.resize(numbers.len().next_multiple_of(NIBBLE_BLOCK), 0);
    (codes, Rounding { step, length: length(numbers), error: length(&errors) })
}

/// A query vector with eight bits for each number.
#[derive(Debug)]
pub(crate) struct CoarseQuery {
    codes: Vec<i16>,
    sum: i32,
    rounding: Rounding,
}

impl CoarseQuery {
    pub(crate) fn new(format: &VectorFormat, vector: &RawVector) -> CoarseQuery {
        let (codes, rounding) = round(&format.numbers(vector), QUERY_MAX, 0.0);
        CoarseQuery { sum: codes.iter().map(|code| i32::from(*code)).sum(), codes, rounding }
    }
}

/// The coarse copies of the vectors of a field, by document number.
#[derive(Debug)]
pub(crate) struct CoarseVectors {
    format: VectorFormat,
    /// Each word has one code from each quarter of a block.
    codes: Rows<i16>,
    roundings: Rows<Rounding>,
}

impl CoarseVectors {
    /// Returns `None` for vectors that are too short to gain from it.
    pub(crate) fn new(format: VectorFormat) -> Option<CoarseVectors> {
        let codes = Rows::new(format.dimensions.next_multiple_of(NIBBLE_BLOCK) / 4);
        (format.dimensions >= NIBBLE_BLOCK).then_some(CoarseVectors {
            format,
            codes,
            roundings: Rows::new(1),
        })
    }

    pub(crate) fn set(&mut self, document: u32, vector: &RawVector) {
        const QUARTER: usize = NIBBLE_BLOCK / 4;
        let (codes, rounding) = round(&self.format.numbers(vector), MIDDLE, MIDDLE);
        let pack = |block: &[i16; NIBBLE_BLOCK]| -> [i16; QUARTER] {
            std::array::from_fn(|at| {
                block[at]
                    | block[QUARTER + at] << 4
                    | block[2 * QUARTER + at] << 8
                    | block[3 * QUARTER + at] << 12
            })
        };
        let words: Vec<i16> = codes.as_chunks().0.iter().flat_map(pack).collect();
        while self.codes.len() <= document as usize {
            self.codes.push(&words);
            self.roundings.push(&[rounding]);
        }
        self.codes.get_mut(document).copy_from_slice(&words);
        self.roundings.get_mut(document)[0] = rounding;
    }

    /// True if the vector of a document is certain to be further from the query than `limit`.
    #[inline]
    pub(crate) fn is_beyond(&self, query: &CoarseQuery, document: u32, limit: f32) -> bool {
        if document as usize >= self.codes.len() {
            return true;
        }
        let (a, b) = (query.rounding, self.roundings.get(document)[0]);
        let product = (kernels().dot_nibbles)(&query.codes, self.codes.get(document)) as f32
            - MIDDLE * query.sum as f32;
        // By the Cauchy-Schwarz inequality the scalar product is at most this.
        let most = a.step * b.step * product
            + a.length * (b.error + SLACK * b.length)
            + a.error * (b.length + b.error);
        let least = match self.format.metric {
            Metric::L2 => (1.0 - SLACK) * (a.length * a.length + b.length * b.length) - 2.0 * most,
            Metric::Cosine | Metric::InnerProduct => 1.0 - most,
        };
        least > limit && least.is_normal()
    }

    /// Bytes on the heap.
    pub(crate) fn mem_usage(&self) -> usize {
        self.codes.mem_usage() + self.roundings.mem_usage()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metric::FloatType;

    #[test]
    fn no_vector_within_the_limit_is_ruled_out_and_most_far_ones_are() {
        let (mut rng, mut far) = (fastrand::Rng::with_seed(1), 0);
        for round in 0..3000 {
            let metric = [Metric::Cosine, Metric::L2, Metric::InnerProduct][round % 3];
            let format = VectorFormat {
                float: [FloatType::Single, FloatType::Half][round % 2],
                dimensions: rng.usize(64..200),
                metric,
            };
            let [a, b] = [(); 2].map(|()| {
                let (size, middle, power) = (
                    rng.choice([0.0, 1e-6, 1.0, 1.0, 900.0]).unwrap(),
                    rng.f64(),
                    rng.choice([0, 1, 1, 9]).unwrap(),
                );
                let mut bytes = Vec::new();
                (0..format.dimensions)
                    .for_each(|_| format.push(&mut bytes, size * (rng.f64() - middle).powi(power)));
                format.read(bytes.into()).unwrap()
            });
            let (mut coarse, query) = (CoarseVectors::new(format).unwrap(), CoarseQuery::new(&format, &a));
            for (document, vector) in [(0, &a), (1, &b)] {
                coarse.set(document, vector);
                assert!(!coarse.is_beyond(&query, document, format.distance(&a, vector)), "{round}");
            }
            far += usize::from(
                metric == Metric::Cosine && coarse.is_beyond(&query, 1, format.distance(&a, &b) - 0.3),
            );
        }
        assert!(far > 750, "{far} of 1000");
    }
}

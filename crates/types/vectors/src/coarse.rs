//! Copies of vectors with four bits for each number, an eighth of their size. A scan reads these, and only the few vectors that they
//! cannot rule out. Each copy knows its rounding error, so the results are those of reading all. A search of a graph, which is
//! approximate anyway, also passes over vectors that are very unlikely to be near.

use crate::kernel::{NIBBLE_BLOCK, kernels, prefetch};
use crate::metric::{Metric, RawVector, VectorFormat};
use crate::rows::Rows;

/// The code that stands for 0 lies between the 16 codes.
const MIDDLE: f32 = 7.5;
/// Greatest amount of a number of a query.
const QUERY_MAX: f32 = 127.0;
/// Allowance for the rounding of floats, as a share of the lengths of the vectors.
const SLACK: f32 = 1e-3;
/// Standard deviations of the rounding error by which an unlikely vector is too far.
const DEVIATIONS: f32 = 3.0;

/// The quantization data of one coarse vector: the step between codes, the vector's length, and the rounding error.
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
    let dot = kernels().dot;
    let mut rounded: Vec<f32> = codes.iter().map(|code| f32::from(*code) - offset).collect();
    // With this step the error is at a right angle to the vector, so it has no bias for the vectors near it.
    let square = dot(numbers, numbers);
    let step = Some(square / dot(numbers, &rounded)).filter(|step| step.is_normal()).unwrap_or(step);
    rounded.iter_mut().zip(numbers).for_each(|(code, number)| *code = number - step * *code);
    codes.resize(numbers.len().next_multiple_of(NIBBLE_BLOCK), 0);
    (codes, Rounding { step, length: square.sqrt(), error: dot(&rounded, &rounded).sqrt() })
}

/// Rounds a vector. An extreme one gets an infinite error, so that it is never ruled out.
fn round_vector(format: &VectorFormat, vector: &RawVector, most: f32, offset: f32) -> (Vec<i16>, Rounding) {
    if vector.is_extreme {
        let codes = vec![0; format.dimensions.next_multiple_of(NIBBLE_BLOCK)];
        return (codes, Rounding { error: f32::INFINITY, ..Rounding::default() });
    }
    round(&format.numbers(vector), most, offset)
}

/// A query vector quantized to eight bits for each number, for comparison with `CoarseVectors`.
#[derive(Debug)]
pub(crate) struct CoarseQuery {
    codes: Vec<i16>,
    sum: i32,
    rounding: Rounding,
}

impl CoarseQuery {
    pub(crate) fn new(format: &VectorFormat, vector: &RawVector) -> CoarseQuery {
        let (codes, rounding) = round_vector(format, vector, QUERY_MAX, 0.0);
        CoarseQuery { sum: codes.iter().map(|code| i32::from(*code)).sum(), codes, rounding }
    }
}

/// Copies of the vectors of a field with four bits for each number, by document number. Searches use them to rule out
/// distant vectors cheaply.
#[derive(Debug)]
pub(crate) struct CoarseVectors {
    format: VectorFormat,
    /// Each word has one code from each quarter of a block.
    codes: Rows<i16>,
    roundings: Rows<Rounding>,
    /// Share of the greatest possible rounding error of a product that it is very unlikely to exceed.
    likely_share: f32,
}

impl CoarseVectors {
    /// Returns `None` for vectors that are too short to gain from it.
    pub(crate) fn new(format: VectorFormat) -> Option<CoarseVectors> {
        let codes = Rows::new(format.dimensions.next_multiple_of(NIBBLE_BLOCK) / 4);
        (format.dimensions >= NIBBLE_BLOCK).then_some(CoarseVectors {
            format,
            codes,
            roundings: Rows::new(1),
            likely_share: DEVIATIONS / (format.dimensions as f32).sqrt(),
        })
    }

    pub(crate) fn set(&mut self, document: u32, vector: &RawVector) {
        const QUARTER: usize = NIBBLE_BLOCK / 4;
        let (codes, rounding) = round_vector(&self.format, vector, MIDDLE, MIDDLE);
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
        self.is_beyond_by(query, document, limit, 1.0)
    }

    /// True if it is very likely to be further: the errors of single numbers mostly cancel each other.
    #[inline]
    pub(crate) fn is_likely_beyond(&self, query: &CoarseQuery, document: u32, limit: f32) -> bool {
        self.is_beyond_by(query, document, limit, self.likely_share)
    }

    /// Prefetches the copy of a document's vector.
    #[inline]
    pub(crate) fn prefetch(&self, document: u32) {
        prefetch(self.roundings.get(document), 64);
        prefetch(self.codes.get(document), 1024);
    }

    /// True if the vector is further than `limit` as long as the rounding error is at most this share of the greatest possible one.
    #[inline]
    fn is_beyond_by(&self, query: &CoarseQuery, document: u32, limit: f32, share: f32) -> bool {
        if document as usize >= self.codes.len() {
            return true;
        }
        let (a, b) = (query.rounding, self.roundings.get(document)[0]);
        let product = (kernels().dot_nibbles)(&query.codes, self.codes.get(document)) as f32
            - MIDDLE * query.sum as f32;
        // By the Cauchy-Schwarz inequality the scalar product is off by at most this.
        let error = a.length * b.error + a.error * (b.length + b.error);
        let most = a.step * b.step * product + share * error + SLACK * a.length * b.length;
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
                float: [FloatType::Single, FloatType::Half, FloatType::Brain, FloatType::Double][round % 4],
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

    /// Models give vectors with a few large numbers, with a common mean, with many zeros, or with a few different values.
    #[test]
    fn near_vectors_of_any_shape_are_hardly_ever_called_unlikely() {
        let shapes: [fn(&mut fastrand::Rng, usize) -> f64; 5] = [
            |rng, _| rng.f64() - 0.5,
            |rng, at| if at < 2 { 20.0 } else { rng.f64() - 0.5 },
            |rng, _| rng.f64() + 1.0,
            |rng, _| if rng.u8(..8) == 0 { rng.f64() } else { 0.0 },
            |rng, at| if at == 0 { 7.5 } else { 0.99 * f64::from(rng.i8(-1..=1)) },
        ];
        let rng = &mut fastrand::Rng::with_seed(2);
        for (number, shape) in shapes.into_iter().enumerate() {
            let mut missed = 0;
            for round in 0..1500 {
                let metric = [Metric::Cosine, Metric::L2, Metric::InnerProduct][round % 3];
                let format = VectorFormat { float: FloatType::Single, dimensions: 256, metric };
                let (mut a, mut b, kept) = (Vec::new(), Vec::new(), rng.f64());
                for at in 0..format.dimensions {
                    let own = shape(rng, at);
                    format.push(&mut a, own);
                    format.push(&mut b, if rng.f64() < kept { own } else { shape(rng, at) });
                }
                let [a, b] = [a, b].map(|bytes| format.read(bytes.into()).unwrap());
                let mut coarse = CoarseVectors::new(format).unwrap();
                coarse.set(0, &b);
                let query = CoarseQuery::new(&format, &a);
                missed += usize::from(coarse.is_likely_beyond(&query, 0, format.distance(&a, &b)));
            }
            assert!(missed <= 7, "{missed} of 1500 with shape {number}");
        }
    }
}

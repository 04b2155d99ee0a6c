//! Draws the series of a run.

use super::{ELEMENT_BYTES_MAX, Form, KINDS, Series, ValueKind};
use fastrand::Rng;

/// The sizes of elements. Each occurs in every draw of all kinds.
const ELEMENT_BYTES: [usize; 7] = [20, 100, 500, 2_000, 8_000, 30_000, ELEMENT_BYTES_MAX];
/// The share of the data that is drawn. The draw only estimates memory, and the ballast makes up the rest.
const DRAWN_PERCENT: u64 = 90;

/// The way in which the data is divided among the values.
#[derive(Clone, Copy, Debug)]
pub enum DataShape {
    /// Strings of 20 to 1,000 bytes, and nothing else.
    SmallKeys,
    /// Large and small values of every kind.
    Mixed,
    /// As `Mixed`, but one value of this kind has most of the data.
    Dominated(&'static ValueKind),
}

impl DataShape {
    /// Returns all shapes in which one value has most of the data.
    pub fn dominated() -> Vec<DataShape> {
        let can_be_large = |kind: &&ValueKind| matches!(kind.form, Form::Texts | Form::ExpiringTexts);
        KINDS.iter().filter(can_be_large).map(DataShape::Dominated).collect()
    }

    /// Returns its name in `REDOUBT_REHEARSAL_DATA`.
    pub fn name(self) -> &'static str {
        match self {
            DataShape::SmallKeys => "small-keys",
            DataShape::Mixed => "mixed",
            DataShape::Dominated(kind) => kind.name,
        }
    }
}

/// Draws series that together take somewhat less than so many bytes of memory.
pub fn draw(rng: &mut Rng, shape: DataShape, bytes: u64) -> Vec<Series> {
    let bytes = bytes * DRAWN_PERCENT / 100;
    match shape {
        DataShape::SmallKeys => {
            // Each client must find a series that no other is changing. All have the same number of keys.
            let sizes = (20..1_000).step_by(50);
            let keys = bytes / sizes.clone().map(cost).sum::<u64>();
            sizes.map(|size| strings(size, keys * cost(size))).collect()
        }
        DataShape::Mixed => draw_all_kinds(rng, bytes),
        DataShape::Dominated(kind) => {
            let most = bytes * rng.u64(75..=90) / 100;
            let fits = |size: &&usize| most / cost(**size) <= 4 * kind.elements_max;
            let sizes = Vec::from_iter(ELEMENT_BYTES.iter().filter(fits));
            let element_bytes = *rng.choice(sizes).unwrap_or(&ELEMENT_BYTES_MAX);
            let (name, length) = (format!("dominant-{}", kind.name), most / cost(element_bytes));
            let dominant = Series { name, kind, keys: 1, length, element_bytes, has_deadline: false };
            [vec![dominant], draw_all_kinds(rng, bytes - most)].concat()
        }
    }
}

/// Returns strings that take about so many bytes of memory.
pub fn ballast(shape: DataShape, bytes: u64) -> Series {
    strings(if matches!(shape, DataShape::SmallKeys) { 900 } else { 32_000 }, bytes)
}

fn strings(element_bytes: usize, bytes: u64) -> Series {
    let (name, keys) = (format!("strings-of-{element_bytes}"), (bytes / cost(element_bytes)).max(1));
    Series { name, kind: &KINDS[0], keys, length: 1, element_bytes, has_deadline: false }
}

/// Estimates the memory of one element, with the rounding of an allocator.
fn cost(element_bytes: usize) -> u64 {
    element_bytes as u64 * 11 / 10 + 80
}

/// Draws two series of each kind: one large value, and many small ones.
fn draw_all_kinds(rng: &mut Rng, bytes: u64) -> Vec<Series> {
    let mut sizes = Vec::from_iter(ELEMENT_BYTES.into_iter().cycle().take(2 * KINDS.len()));
    let with_texts = 2 * KINDS.iter().filter(|kind| kind.form != Form::Figures).count();
    rng.shuffle(&mut sizes[..with_texts]);
    let mut sizes = sizes.into_iter();
    let mut all = Vec::new();
    for (kind, is_large) in KINDS.iter().flat_map(|kind| [(kind, true), (kind, false)]) {
        let (element_bytes, elements) = if kind.form == Form::Figures {
            (ELEMENT_BYTES[0], if is_large { kind.elements_max / 4 } else { 200 })
        } else {
            let element_bytes = sizes.next().expect("each series has a size");
            let share = bytes / with_texts as u64 * rng.u64(50..=150) / 100;
            (element_bytes, (share / cost(element_bytes)).clamp(2, kind.elements_max / 4))
        };
        let length = match kind.form {
            Form::ExpiringKeys => 1,
            _ if is_large => elements,
            _ => rng.u64(1..=elements.min(8)),
        };
        let name = format!("{}-{}", if is_large { "large" } else { "small" }, kind.name);
        let has_deadline = matches!(kind.form, Form::Texts | Form::Figures) && rng.bool();
        all.push(Series { name, kind, keys: elements / length, length, element_bytes, has_deadline });
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_draw_has_every_kind_and_every_size() {
        for (seed, shape) in (0..).zip(DataShape::dominated().into_iter().chain([DataShape::Mixed])) {
            let all = draw(&mut Rng::with_seed(seed), shape, 170 << 20);
            assert!(
                KINDS.iter().all(|kind| all.iter().filter(|one| one.kind.name == kind.name).count() >= 2)
            );
            let with_texts = Vec::from_iter(all.iter().filter(|one| one.kind.form != Form::Figures));
            assert!(ELEMENT_BYTES.iter().all(|size| with_texts.iter().any(|one| one.element_bytes == *size)));
            let largest = all.iter().map(Series::value_bytes).max().unwrap();
            assert_eq!(largest > 85 << 20, matches!(shape, DataShape::Dominated(_)), "{shape:?}");
        }
    }
}

//! The settings `bf-*` and `cf-*`.

/// The options of a new Bloom or cuckoo filter that its command does not name.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FilterSettings {
    /// `bf-error-rate`.
    pub bloom_error: f64,
    /// `bf-initial-size`.
    pub bloom_capacity: u64,
    /// `bf-expansion-factor`.
    pub bloom_expansion: u32,
    /// `cf-initial-size`.
    pub cuckoo_capacity: i64,
    /// `cf-bucket-size`.
    pub bucket_size: u16,
    /// `cf-max-iterations`.
    pub iterations: u16,
    /// `cf-expansion-factor`.
    pub cuckoo_expansion: u16,
    /// `cf-max-expansions`.
    pub layers_max: usize,
}

impl Default for FilterSettings {
    #[inline]
    fn default() -> FilterSettings {
        FilterSettings {
            bloom_error: 0.01,
            bloom_capacity: 100,
            bloom_expansion: 2,
            cuckoo_capacity: 1024,
            bucket_size: 2,
            iterations: 20,
            cuckoo_expansion: 1,
            layers_max: 32,
        }
    }
}

impl FilterSettings {
    /// Reads the settings, whose rows have checked them. `text` returns the value of one.
    pub fn read(text: &dyn Fn(&str) -> String) -> FilterSettings {
        let usual = FilterSettings::default();
        FilterSettings {
            bloom_error: text("bf-error-rate").parse().unwrap_or(usual.bloom_error),
            bloom_capacity: text("bf-initial-size").parse().unwrap_or(usual.bloom_capacity),
            bloom_expansion: text("bf-expansion-factor").parse().unwrap_or(usual.bloom_expansion),
            cuckoo_capacity: text("cf-initial-size").parse().unwrap_or(usual.cuckoo_capacity),
            bucket_size: text("cf-bucket-size").parse().unwrap_or(usual.bucket_size),
            iterations: text("cf-max-iterations").parse().unwrap_or(usual.iterations),
            cuckoo_expansion: text("cf-expansion-factor").parse().unwrap_or(usual.cuckoo_expansion),
            layers_max: text("cf-max-expansions").parse().unwrap_or(usual.layers_max),
        }
    }
}

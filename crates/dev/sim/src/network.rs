//! The network: every message may be lost, delayed, doubled and so overtaken; links may be cut, each direction by itself, for
//! everything or for the streams of data alone.

use fastrand::Rng;

/// Loss, duplication and delay on links that are not cut.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NetworkQuality {
    /// Messages per thousand that are lost.
    pub(crate) loss: u32,
    /// Messages per thousand that arrive twice.
    pub(crate) doubled: u32,
    /// Longest delay in microseconds.
    pub(crate) delay: u64,
    /// Messages per thousand that take up to thirty times as long.
    pub(crate) slow: u32,
}

impl NetworkQuality {
    pub(crate) const FAIR: NetworkQuality = NetworkQuality { loss: 0, doubled: 0, delay: 800, slow: 0 };
}

/// The simulated network between machines: its loss and delay, and until when each link is cut.
#[derive(Debug)]
pub(crate) struct SimNetwork {
    pub(crate) quality: NetworkQuality,
    /// Time until which the link from one machine to another is cut.
    cut: Vec<Vec<u64>>,
    /// The same for streams of data and their acknowledgements.
    cut_streams: Vec<Vec<u64>>,
}

impl SimNetwork {
    pub(crate) fn new(machines: usize) -> SimNetwork {
        SimNetwork {
            quality: NetworkQuality::FAIR,
            cut: vec![vec![0; machines]; machines],
            cut_streams: vec![vec![0; machines]; machines],
        }
    }

    pub(crate) fn cut(&mut self, from: usize, to: usize, until: u64) {
        let end = &mut self.cut[from][to];
        *end = (*end).max(until);
    }

    pub(crate) fn cut_stream(&mut self, from: usize, to: usize, until: u64) {
        let end = &mut self.cut_streams[from][to];
        *end = (*end).max(until);
    }

    pub(crate) fn heal(&mut self) {
        self.cut.iter_mut().chain(&mut self.cut_streams).flatten().for_each(|end| *end = 0);
    }

    /// Returns the arrival times of the copies of a message sent now.
    pub(crate) fn arrivals(
        &self,
        now: u64,
        (from, to): (usize, usize),
        is_stream: bool,
        rng: &mut Rng,
    ) -> [Option<u64>; 2] {
        if from == to {
            return [Some(now + 1), None];
        }
        let is_cut = self.cut[from][to] > now || (is_stream && self.cut_streams[from][to] > now);
        if is_cut || rng.u32(0..1000) < self.quality.loss {
            return [None, None];
        }
        let mut arrival = || {
            let longest = if rng.u32(0..1000) < self.quality.slow {
                self.quality.delay * 30
            } else {
                self.quality.delay
            };
            now + 50 + rng.u64(0..=longest)
        };
        let first = Some(arrival());
        let second = arrival();
        let doubled = rng.u32(0..1000) < self.quality.doubled;
        [first, doubled.then_some(second)]
    }
}

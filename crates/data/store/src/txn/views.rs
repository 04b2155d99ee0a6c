//! Storage for views of inline collections, so that references to them can be handed out.

use crate::inspect::ViewCell;
use std::cell::{Cell, OnceCell};

/// The further cells of a `ViewArena`, in chunks of 1, 2, 4 and so on that are allocated on demand.
type ViewChunks = [OnceCell<Box<[ViewCell]>>; 32];

/// An arena that holds the temporary views of the inline collections read while a transaction is borrowed, so that
/// references to them can be handed out. Most commands need one cell.
#[derive(Default)]
pub(super) struct ViewArena {
    used: Cell<u32>,
    first: ViewCell,
    more: OnceCell<Box<ViewChunks>>,
}

impl ViewArena {
    /// Hands out the next unused cell, in which a view of an inline collection can be stored.
    #[inline]
    pub(super) fn next(&self) -> &ViewCell {
        match self.used.replace(self.used.get() + 1) {
            0 => &self.first,
            number => self.further(number),
        }
    }

    #[cold]
    fn further(&self, number: u32) -> &ViewCell {
        let size = 1 << number.ilog2();
        let boxes = self.more.get_or_init(Box::default);
        let holders =
            boxes[number.ilog2() as usize].get_or_init(|| (0..size).map(|_| ViewCell::new()).collect());
        &holders[(number - size) as usize]
    }

    /// Empties all cells, once no reference to them is left.
    #[inline]
    pub(super) fn forget(&mut self) {
        if self.used.get() > 0 {
            self.clear();
        }
    }

    #[inline(never)]
    fn clear(&mut self) {
        self.used.set(0);
        self.first.take();
        self.more.take();
    }
}

#[cfg(test)]
mod tests {
    use super::ViewArena;

    #[test]
    fn each_gets_a_holder_of_its_own() {
        let mut views = ViewArena::default();
        for _ in 0..2 {
            let holders: Vec<_> = (0..1000).map(|_| views.next()).collect();
            assert!(holders.iter().all(|holder| holder.get().is_none()));
            let distinct: std::collections::HashSet<_> =
                holders.iter().map(|holder| std::ptr::from_ref(*holder)).collect();
            assert_eq!(distinct.len(), 1000);
            views.forget();
        }
    }
}

//! Rows of equal length.

use std::sync::Arc;

/// Rows in a block. Blocks keep the memory of a growing set from being copied, and from being needed in one piece.
const BLOCK_ROWS: usize = 256;
/// Rows that a new block has room for.
const FIRST_ROWS: usize = 4;

/// A copy-on-write table of rows of equal length, by row number. A clone shares each block until one side changes it.
#[derive(Clone, Debug)]
pub(crate) struct Rows<T> {
    blocks: Vec<Arc<Vec<T>>>,
    width: usize,
    len: usize,
}

impl<T: Clone> Rows<T> {
    /// Creates an empty table whose rows have `width` items.
    pub(crate) fn new(width: usize) -> Rows<T> {
        Rows { blocks: Vec::new(), width, len: 0 }
    }

    pub(crate) fn width(&self) -> usize {
        self.width
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(crate) fn get(&self, row: u32) -> &[T] {
        let (block, at) = self.place(row as usize);
        &self.blocks[block][at..at + self.width]
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, row: u32) -> &mut [T] {
        let (block, at) = self.place(row as usize);
        &mut Arc::make_mut(&mut self.blocks[block])[at..at + self.width]
    }

    #[inline]
    fn place(&self, row: usize) -> (usize, usize) {
        (row / BLOCK_ROWS, row % BLOCK_ROWS * self.width)
    }

    /// Appends a row.
    pub(crate) fn push(&mut self, row: &[T]) {
        assert_eq!(row.len(), self.width, "all rows have the same length");
        if self.len.is_multiple_of(BLOCK_ROWS) {
            self.blocks.push(Arc::default());
        }
        let block = Arc::make_mut(self.blocks.last_mut().expect("there is one for this row"));
        if block.capacity() < block.len() + self.width {
            let rows = (self.len % BLOCK_ROWS).max(FIRST_ROWS).min(BLOCK_ROWS - self.len % BLOCK_ROWS);
            block.reserve_exact(rows * self.width);
        }
        block.extend_from_slice(row);
        self.len += 1;
    }

    /// Removes a row. The last one takes its place.
    pub(crate) fn swap_remove(&mut self, row: u32) {
        let last = self.len - 1;
        let (block, at) = self.place(last);
        if row as usize != last {
            let moved = self.blocks[block][at..at + self.width].to_vec();
            self.get_mut(row).clone_from_slice(&moved);
        }
        Arc::make_mut(&mut self.blocks[block]).truncate(at);
        if at == 0 {
            self.blocks.pop();
        }
        self.len = last;
    }

    /// Bytes on the heap.
    pub(crate) fn mem_usage(&self) -> usize {
        let blocks = self.blocks.capacity() * size_of::<usize>()
            + self.blocks.len() * size_of::<(usize, usize, Vec<T>)>();
        // All blocks but the last are full.
        let full = self.blocks.len().saturating_sub(1) * BLOCK_ROWS * self.width;
        blocks + (full + self.blocks.last().map_or(0, |block| block.capacity())) * size_of::<T>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_keep_their_numbers_until_one_goes() {
        let (mut rows, mut model) = (Rows::new(3), Vec::new());
        let mut rng = fastrand::Rng::with_seed(7);
        for step in 0..3000u32 {
            if rng.u32(..).is_multiple_of(3) && !model.is_empty() {
                let row = rng.usize(..model.len());
                rows.swap_remove(row as u32);
                model.swap_remove(row);
            } else {
                rows.push(&[step, step + 1, step + 2]);
                model.push([step, step + 1, step + 2]);
            }
        }
        assert!(model.len() > BLOCK_ROWS);
        (0..model.len()).for_each(|row| assert_eq!(rows.get(row as u32), model[row]));
        while !model.is_empty() {
            rows.swap_remove(0);
            model.swap_remove(0);
            model.first().inspect(|first| assert_eq!(rows.get(0), *first));
        }
        assert!(rows.mem_usage() < 1000, "the blocks are given back");
    }
}

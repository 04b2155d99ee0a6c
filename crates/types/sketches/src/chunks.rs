//! Long filters in pieces, for commands that move them through a client.

/// Most bytes of a piece.
pub const CHUNK_MAX: usize = 16 << 20;

/// Reason why a loaded chunk does not fit into a filter at its offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChunkError {
    /// A place behind the end.
    Outside,
    /// A piece that ends in another layer than it begins in.
    TooLong,
}

/// Returns up to `CHUNK_MAX` bytes from offset `at` of the concatenated layers, within one layer; empty after the last one.
pub(crate) fn chunk<'a>(layers: impl Iterator<Item = &'a [u8]>, mut at: u64) -> &'a [u8] {
    for layer in layers {
        let len = layer.len() as u64;
        if at < len {
            let rest = &layer[at as usize..];
            return &rest[..rest.len().min(CHUNK_MAX)];
        }
        at -= len;
    }
    &[]
}

/// Copies `chunk` to offset `at` of the concatenated layers. Fails unless it lies within one layer.
pub(crate) fn load<'a>(
    layers: impl Iterator<Item = &'a mut Box<[u8]>>,
    mut at: u64,
    chunk: &[u8],
) -> Result<(), ChunkError> {
    for layer in layers {
        let len = layer.len() as u64;
        if at < len {
            let place = layer[at as usize..].get_mut(..chunk.len());
            place.ok_or(ChunkError::TooLong)?.copy_from_slice(chunk);
            return Ok(());
        }
        at -= len;
    }
    Err(ChunkError::Outside)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_end_where_layers_do() {
        let mut layers: Vec<Box<[u8]>> = vec![Box::new([1, 2, 3]), Box::new([4, 5])];
        let at = |layers: &[Box<[u8]>], at| chunk(layers.iter().map(|layer| &layer[..]), at).to_vec();
        assert_eq!([at(&layers, 0), at(&layers, 2), at(&layers, 3)], [vec![1, 2, 3], vec![3], vec![4, 5]]);
        assert!(at(&layers, 5).is_empty() && at(&layers, u64::MAX).is_empty());
        assert_eq!(load(layers.iter_mut(), 3, &[9]), Ok(()));
        assert_eq!(load(layers.iter_mut(), 2, &[9, 9]), Err(ChunkError::TooLong));
        assert_eq!(load(layers.iter_mut(), 5, &[9]), Err(ChunkError::Outside));
        assert_eq!(*layers[1], [9, 5]);
    }
}

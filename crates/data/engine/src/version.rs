//! Versions as clients and logs see them.

use redoubt_config::Values;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, Read};
use std::sync::LazyLock;

/// The Redis version this server is compatible with: what INFO and HELLO say, because clients gate features on it.
pub const REDIS_VERSION: &str = "7.4.2";

/// Returns the Redis version reported to clients: `announce-version`, or else `REDIS_VERSION`.
pub fn announced(values: &Values) -> &str {
    values.announce_version.as_deref().unwrap_or(REDIS_VERSION)
}

/// The version of Redoubt itself.
pub const REDOUBT_VERSION: &str = env!("CARGO_PKG_VERSION");

/// Returns 16 hexadecimal digits that differ between builds of the running program, or `unknown` if its file cannot be read.
/// A commit would not do: a build may have uncommitted changes, or no repository.
pub fn build_id() -> &'static str {
    static ID: LazyLock<String> = LazyLock::new(|| {
        // The link leads to the running program even after an upgrade has replaced its file.
        let file =
            std::fs::File::open("/proc/self/exe").or_else(|_| std::fs::File::open(std::env::current_exe()?));
        file.and_then(identify).map_or_else(|_| "unknown".into(), |id| format!("{id:016x}"))
    });
    &ID
}

/// Returns the first bytes of the linker's build id, or a hash of a program that has none.
fn identify(mut program: impl Read) -> io::Result<u64> {
    /// The type and the owner of the ELF note `NT_GNU_BUILD_ID`. Linkers put notes right after the headers.
    const NOTE: &[u8] = b"\x03\0\0\0GNU\0";
    let (mut hasher, mut block) = (DefaultHasher::new(), Vec::new());
    let mut read = |block: &mut Vec<u8>| program.by_ref().take(64 << 10).read_to_end(block);
    read(&mut block)?;
    if let Some(id) = block.windows(NOTE.len() + 8).find_map(|bytes| bytes.strip_prefix(NOTE)?.first_chunk())
    {
        return Ok(u64::from_be_bytes(*id));
    }
    while !block.is_empty() {
        hasher.write(&block);
        block.clear();
        read(&mut block)?;
    }
    Ok(hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_differ_with_and_without_a_note_of_the_linker() {
        let id = |bytes: &[u8]| identify(bytes).unwrap();
        assert_eq!(id(b"\x7fELF\x03\0\0\0GNU\0\x01\x02\x03\x04\x05\x06\x07\x08rest"), 0x0102_0304_0506_0708);
        let mut program = vec![0; 200_000];
        let before = id(&program);
        program[199_999] = 1;
        assert_ne!(id(&program), before);
    }
}

//! The first line of a script, where it says how it is to be run: `#!lua flags=no-writes,allow-stale`.

use redoubt_resp::split_line;

/// Flags that a script declares in its shebang line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScriptFlags {
    /// True if there is a shebang line: the script is then admitted by its flags, not command by command.
    pub declared: bool,
    /// The script does not write.
    pub no_writes: bool,
    /// The script may run although `maxmemory` is exceeded.
    pub allow_oom: bool,
    /// The script may run on a replica with stale data.
    pub allow_stale: bool,
    /// The script must not run in a cluster.
    pub no_cluster: bool,
    /// The script may use keys of several slots.
    pub allow_cross_slot_keys: bool,
}

/// Parses the shebang line. Returns the flags and the offset at which the code begins.
///
/// # Errors
/// With Redis's texts.
pub fn read(body: &[u8]) -> Result<(ScriptFlags, usize), String> {
    if !body.starts_with(b"#!") {
        return Ok((ScriptFlags::default(), 0));
    }
    let end = body.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid script shebang")?;
    let words = split_line(&body[..end]).ok_or("ERR Invalid engine in script shebang")?;
    let mut words = words.iter().map(String::as_str);
    let engine = words.next().unwrap_or_default();
    if engine != "#!lua" {
        return Err(format!("ERR Unexpected engine in script shebang: {engine}"));
    }
    let mut flags = ScriptFlags { declared: true, ..ScriptFlags::default() };
    for word in words {
        let Some(names) = word.strip_prefix("flags=") else {
            return Err(format!("ERR Unknown lua shebang option: {word}"));
        };
        for name in names.split(',').filter(|name| !name.is_empty()) {
            *match name {
                "no-writes" => &mut flags.no_writes,
                "allow-oom" => &mut flags.allow_oom,
                "allow-stale" => &mut flags.allow_stale,
                "no-cluster" => &mut flags.no_cluster,
                "allow-cross-slot-keys" => &mut flags.allow_cross_slot_keys,
                _ => return Err(format!("ERR Unexpected flag in script shebang: {name}")),
            } = true;
        }
    }
    // The line stays as an empty one: errors tell lines.
    Ok((flags, end))
}

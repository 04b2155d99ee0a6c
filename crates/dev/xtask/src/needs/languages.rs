//! Go, PHP and Ruby from Debian's unpacked packages. Each gets a script that tells it where its libraries are.

use super::debian::{find_file, write_script};
use crate::process::output;
use anyhow::{Context, Result};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A language whose compiler or interpreter looks for libraries in the system's folders unless it is told otherwise.
#[derive(Clone, Copy)]
pub(super) enum ClientLanguage {
    Go,
    Php,
    Ruby,
}

/// Returns the script that runs the language in this folder.
pub(super) fn launcher(folder: &Path) -> PathBuf {
    folder.join("run")
}

impl ClientLanguage {
    /// Writes the launcher into a folder with the language's unpacked packages.
    pub(super) fn prepare(self, folder: &Path) -> Result<()> {
        let write = |lines: String| {
            let (folder_text, arch) = (folder.display(), std::env::consts::ARCH);
            let variables =
                format!("here=\"{folder_text}\"\nusr=\"$here/unpacked/usr\"\narch={arch}-linux-gnu");
            write_script(&launcher(folder), &format!("#!/bin/sh\n{variables}\n{lines} \"$@\"\n"))
        };
        match self {
            ClientLanguage::Go => {
                write(GO.to_owned())?;
                // Fills the cache while the tests are being built, so that a test compiles only its own file.
                output(Command::new(launcher(folder)).args(["build", "github.com/redis/go-redis"])).map(drop)
            }
            ClientLanguage::Php => {
                let extension = find_file(folder, &|path| path.ends_with("redis.so"))?;
                let extensions = extension.parent().context("an extension is in a folder")?.display();
                write(format!("{PHP} -d extension_dir=\"{extensions}\""))
            }
            ClientLanguage::Ruby => write(RUBY.to_owned()),
        }
    }
}

/// Without modules, Go downloads nothing. Without optimizations and debug information, it compiles in less time.
const GO: &str = r#"export GOROOT="$usr/lib/go" GOPATH="$usr/share/gocode" GOCACHE="$here/cache" XDG_CONFIG_HOME="$here/config"
export GO111MODULE=off GOTOOLCHAIN=local CGO_ENABLED=0 GOFLAGS="'-gcflags=all=-N -l -dwarf=false'"
exec "$usr/bin/go""#;

const PHP: &str = r#"exec "$here"/php[0-9]* -n -d include_path="$usr/share/php" -d display_errors=stderr \
    -d extension=igbinary -d extension=redis"#;

const RUBY: &str = r#"gems="$usr/share/rubygems-integration/all/gems"
for lib in "$usr"/lib/ruby/[0-9]* "$usr/lib/$arch"/ruby/[0-9]* "$gems"/*/lib "$gems"/*/lib/concurrent-ruby; do
    set -- -I "$lib" "$@"
done
exec "$here"/ruby[0-9]* --disable-gems"#;

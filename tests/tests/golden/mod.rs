//! Folders that earlier builds wrote open whole. `tests/golden` holds them, named by the commit that wrote them.

/// Declares two tests that open a deployment's folder in an archive: with all members, and with only a majority.
macro_rules! deployment_tests {
    ($folder:ident, $open:path, $archive:literal) => {
        mod $folder {
            use crate::golden::deployment::StartedMembers;

            #[test]
            fn all_members() {
                $open($archive, stringify!($folder), StartedMembers::All);
            }

            #[test]
            fn a_majority() {
                $open($archive, stringify!($folder), StartedMembers::Majority);
            }
        }
    };
}

mod archive;
mod control_formats;
mod deployment;
mod releases;

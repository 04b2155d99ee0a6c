//! Settings: security.
//!
//! Meaning of each: <https://redis.io/docs/latest/operate/oss_and_stack/management/config/>

use super::*;

pub(super) const GROUP: Group = Group { title: "Security", rows: ROWS };

const ROWS: &[Setting] = &[
    Setting::new("requirepass", ValueKind::Text, "").secret().about("the password of the default user"),
    Setting::new("enable-protected-configs", ValueKind::Choice(&["no", "yes", "local"]), "no")
        .at_start()
        .about("whether CONFIG SET may change settings such as `dir`; `local`: only from this machine"),
    Setting::new("enable-debug-command", ValueKind::Choice(&["no", "yes", "local"]), "no")
        .at_start()
        .about("whether DEBUG is allowed; `local`: only from this machine"),
    Setting::new("aclfile", ValueKind::Text, "").at_start().about(
        "the file of users. The server reads it at the start and on ACL LOAD, and writes it on ACL SAVE",
    ),
    Setting::new("acllog-max-len", int(0, i64::MAX), "128").about("how many entries ACL LOG keeps"),
    Setting::new("acl-pubsub-default", ValueKind::Choice(&["allchannels", "resetchannels"]), "resetchannels")
        .about("whether a new user may use all channels or none"),
];

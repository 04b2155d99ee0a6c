//! Rows of the commands on users.

use super::row::{ALL_NODES, NOSCRIPT_ANY_STATE, container, server};
use crate::operation::{AclOp, ServerOp};
use crate::spec::{Arg, CommandSpec, Flags};

const USERNAME: Arg = Arg::string("username");

const ADMIN: Flags = NOSCRIPT_ANY_STATE.with(Flags::ADMIN);

const fn row(name: &'static str, arity: i16, flags: Flags, op: AclOp) -> CommandSpec {
    server(name, arity, ServerOp::Acl(op)).flags(flags)
}

/// Commands on users, by name.
pub const ACL: &[CommandSpec] = &[container("acl", -2)
    .doc("6.0.0", "Groups the commands about users and what they may do.")
    .subcommands(&[
        row("cat", -2, NOSCRIPT_ANY_STATE, AclOp::Cat)
            .doc("6.0.0", "Lists the categories of commands, or the commands of one.")
            .complexity("O(N), N = commands")
            .args(&[Arg::string("category").optional()]),
        row("deluser", -3, ADMIN, AclOp::Deluser)
            .doc("6.0.0", "Removes users and closes their connections.")
            .complexity("O(N), N = connections")
            .args(&[USERNAME.multiple()])
            .tips(ALL_NODES),
        row("dryrun", -4, ADMIN, AclOp::Dryrun)
            .doc("7.0.0", "Tells whether a user may make a call, without making it.")
            .complexity("O(N), N = patterns")
            .args(&[USERNAME, Arg::string("command"), Arg::string("arg").optional().multiple()]),
        row("genpass", -2, NOSCRIPT_ANY_STATE, AclOp::Genpass)
            .doc("6.0.0", "Generates a random password.")
            .args(&[Arg::integer("bits").optional()]),
        row("getuser", 3, ADMIN, AclOp::Getuser)
            .doc("6.0.0", "Describes a user.")
            .complexity("O(N), N = rules of the user")
            .history(&[
                ("6.2.0", "tells the patterns of channels"),
                ("7.0.0", "tells selectors, and patterns as rules"),
            ])
            .args(&[USERNAME]),
        CommandSpec::help("acl", "Lists the ACL subcommands.", "6.0.0"),
        row("list", 2, ADMIN, AclOp::List)
            .doc("6.0.0", "Lists all users with their rules, in the format of an ACL file.")
            .complexity("O(N), N = users"),
        row("load", 2, ADMIN, AclOp::Load)
            .doc("6.0.0", "Reads the users from the file that `aclfile` names.")
            .complexity("O(N), N = users"),
        row("log", -2, ADMIN, AclOp::Log)
            .doc("6.0.0", "Lists the commands and logins that were refused recently.")
            .complexity("O(N), N = entries")
            .history(&[("7.2.0", "tells the number of an entry, and when it was made and changed")])
            .args(&[Arg::one_of("operation", &[Arg::integer("count"), Arg::pure_token("reset", "RESET")])
                .optional()]),
        row("save", 2, ADMIN, AclOp::Save)
            .doc("6.0.0", "Writes the users to the file that `aclfile` names.")
            .complexity("O(N), N = users")
            .tips(ALL_NODES),
        row("setuser", -3, ADMIN, AclOp::Setuser)
            .doc("6.0.0", "Creates a user, or changes the rules of a user.")
            .complexity("O(N), N = rules")
            .history(&[
                ("6.2.0", "takes patterns of channels"),
                ("7.0.0", "takes selectors, and permissions by key"),
            ])
            .args(&[USERNAME, Arg::string("rule").optional().multiple()])
            .tips(ALL_NODES),
        row("users", 2, ADMIN, AclOp::Users)
            .doc("6.0.0", "Lists the names of all users.")
            .complexity("O(N), N = users"),
        row("whoami", 2, NOSCRIPT_ANY_STATE, AclOp::Whoami)
            .doc("6.0.0", "Returns the name of this connection's user."),
    ])];

//! MODULE: none can be loaded, and some are built in. <https://redis.io/docs/latest/commands/?group=server>

use redoubt_commands::CommandError;
use redoubt_commands::operation::ModuleOp;
use redoubt_commands::specs::module::BUILT_IN;
use redoubt_resp::Reply;

const NO_MODULES: CommandError = CommandError::text("ERR Redoubt does not load modules");

/// Answers the modules that are built in.
pub(super) fn reply_list(reply: &mut Reply<'_>) {
    reply.array(BUILT_IN.len());
    for (name, version) in BUILT_IN {
        reply.map(4);
        reply.bulk_field("name", name);
        reply.int_field("ver", *version);
        reply.bulk_field("path", "");
        reply.bulk(b"args");
        reply.array(0);
    }
}

pub(super) fn run(op: ModuleOp, reply: &mut Reply<'_>) -> Result<(), CommandError> {
    match op {
        ModuleOp::List => {
            reply_list(reply);
            Ok(())
        }
        ModuleOp::Load | ModuleOp::Loadex | ModuleOp::Unload => Err(NO_MODULES),
    }
}

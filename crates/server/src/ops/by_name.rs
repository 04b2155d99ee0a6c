//! The server commands that are found by their names. The released `ServerOp` can gain no variant, so the row of each new server
//! command has `ServerOp::BY_NAME`.

use super::{OpResult, ServerCall, module};

/// Runs one of these commands.
type NamedHandler = fn(&mut ServerCall<'_, '_>) -> OpResult;

/// The full name of each command, such as `client|id` for a subcommand, with its handler.
const HANDLERS: &[(&str, NamedHandler)] = &[("module|unload", |_| Err(module::NO_MODULES))];

pub(super) fn run(call: &mut ServerCall<'_, '_>) -> OpResult {
    let command = call.session.lookup(call.args.get(0)).expect("the session has found the row");
    let command =
        if command.subcommands.is_empty() { Some(command) } else { command.subcommand(call.args.get(1)) };
    let found = HANDLERS.iter().find(|(name, _)| command.is_some_and(|command| command.full_name == *name));
    found.expect("each row has a handler").1(call)
}

#[cfg(test)]
mod tests {
    use super::*;
    use redoubt_commands::operation::ServerOp;
    use redoubt_commands::spec::Run;

    #[test]
    fn each_row_has_a_handler() {
        let rows = redoubt_commands::table::table()
            .commands()
            .iter()
            .flat_map(|row| std::iter::once(*row).chain(&row.subcommands))
            .filter(|row| matches!(row.spec.run, Run::Server(ServerOp::BY_NAME)));
        let mut names = Vec::from_iter(rows.map(|row| row.full_name));
        names.sort_unstable();
        assert_eq!(
            names,
            Vec::from_iter(HANDLERS.iter().map(|(name, _)| *name)),
            "both in alphabetical order"
        );
    }
}

//! The facts that relate the columns of a row.

use super::*;
use crate::acl::{KeyAccess, KeyUse};
use crate::route::{NodeCommand, Opcode, Route};

#[test]
fn the_route_of_each_command_agrees_with_its_flags() {
    for command in Command::all() {
        let (writes, blocks) = (command.has(Flag::Write), command.has(Flag::Blocking));
        let agrees = match command.route {
            Route::Opcode(Opcode::Get) | Route::View => !command.may_write(),
            Route::Stateless => command.has(Flag::Loading) && !command.may_write(),
            // The log makes the results of TIME grow.
            Route::Log => writes || command.name == "time",
            Route::Opcode(_)
            | Route::LogIfStoring
            | Route::Staged
            | Route::Pop(_)
            | Route::Blocking(_) => writes,
            Route::ViewThenLog => command.has(Flag::MayWrite),
            Route::BlockingIfAsked | Route::Direct(_) => true,
            Route::Node(_) => matches!(command.handler, Handler::Node) && !writes,
            Route::Container => matches!(command.handler, Handler::Container),
        };
        assert!(agrees, "{}", command.name);
        let may_block = matches!(
            command.route,
            Route::Blocking(_) | Route::BlockingIfAsked | Route::Node(NodeCommand::Changes)
        );
        assert_eq!(may_block, blocks, "{}", command.name);
        let is_staged = command.route == Route::Staged;
        let has_parts = command.staging().is_some();
        assert_eq!(is_staged, has_parts, "{}", command.name);
    }
}

#[test]
fn command_and_each_help_describe_the_table() {
    for spec in all() {
        let expected = spec.name.starts_with("command") || spec.name.ends_with("|help");
        assert_eq!(spec.describes_table(), expected, "{}", spec.name);
    }
}

#[test]
fn a_command_that_writes_keys_needs_write_access() {
    let writes = Command::all()
        .iter()
        .filter(|command| command.has(Flag::Write) && !command.has(Flag::Internal));
    for command in writes {
        let only_reads = matches!(
            command.key_use,
            KeyUse::Nothing
                | KeyUse::All(KeyAccess::Read)
                | KeyUse::Named(KeyAccess::Read, KeyAccess::Read)
        );
        assert!(!only_reads, "{}", command.name);
    }
}

#[test]
fn the_pops_are_those_of_lists_sets_and_sorted_sets() {
    let pops = Command::all()
        .iter()
        .filter(|command| command.pop().is_some());
    let names: Vec<_> = pops.map(|command| command.name).collect();
    assert_eq!(
        names.join(" "),
        "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin lmove lmpop lpop rpop \
         rpoplpush spop zmpop zpopmax zpopmin"
    );
}

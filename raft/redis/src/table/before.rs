//! Compares each row with the decisions that were made by its name.

use bytes::Bytes;

use crate::acl::KeyAccess::{Read, ReadWrite, Write};
use crate::acl::KeyUse;
use crate::command::{Command, Property};
use crate::route::{DirectCommand, NodeCommand, Opcode, Route};
use crate::table::{Flag, Handler, Keys, Spec};

const ONLY_WRITE: &str = "append del expire expireat geoadd hdel hexpire hexpireat hmset hpersist \
    hpexpire hpexpireat hset hsetex hsetnx lpush lpushx lset ltrim mset msetnx persist pexpire \
    pexpireat pfadd psetex restore rpush rpushx sadd set setex setnx setrange srem unlink xack xadd \
    xdel xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|setid xsetid \
    xtrim zadd zrem zremrangebylex zremrangebyrank zremrangebyscore msetex xackdel xdelex xnack";

fn without_options(spec: &Spec) -> KeyUse {
    match spec.name {
        // Scripts and functions are shared, and run with the rights of the user who calls them.
        "flushall" | "flushdb" | "function|delete" | "function|flush" | "function|load"
        | "function|restore" | "script|flush" => KeyUse::All(Write),
        "swapdb" => KeyUse::All(ReadWrite),
        "monitor" | "cluster|countkeysinslot" | "cluster|getkeysinslot" => KeyUse::All(Read),
        "watch" => KeyUse::Named(Read, Read),
        "copy" | "sort" | "georadius" | "georadiusbymember" => KeyUse::Named(Read, Write),
        "rename" | "renamenx" | "lmove" | "blmove" | "rpoplpush" | "brpoplpush" | "smove" => {
            KeyUse::Named(ReadWrite, Write)
        }
        "pfmerge" => KeyUse::Named(ReadWrite, Read),
        name if name == "bitop" || (name.ends_with("store") && name != "restore") => {
            KeyUse::Named(Write, Read)
        }
        name if ONLY_WRITE.split(' ').any(|listed| listed == name) => KeyUse::Named(Write, Write),
        _ if spec.has(Flag::PubSub) => KeyUse::Nothing,
        _ if spec.has(Flag::ReadOnly) => KeyUse::Named(Read, Read),
        _ => KeyUse::Named(ReadWrite, ReadWrite),
    }
}

fn route_by_name(spec: &Spec) -> &'static str {
    match spec.name {
        "keys" | "dbsize" | "function|delete" | "function|load" | "function|restore"
        | "object|freq" | "publish" | "spublish" | "scan" | "select" | "ping" => "direct",
        _ if matches!(spec.handler, Handler::Node) => "node",
        _ if spec.has(Flag::Loading) && matches!(spec.group, "connection" | "server") => {
            "stateless"
        }
        _ if matches!(spec.handler, Handler::Container) => "stateless",
        _ if spec.has(Flag::Blocking) && spec.group == "stream" => "blocking if asked",
        _ if spec.has(Flag::Blocking) => "blocking",
        name if matches!(spec.group, "list" | "set" | "sorted-set")
            && (name.contains("pop") || name.ends_with("lmove")) =>
        {
            "pop"
        }
        name if matches!(spec.group, "set" | "sorted-set") && name.ends_with("store") => "staged",
        "sort" | "georadius" | "georadiusbymember" => "log if storing",
        name if spec.has(Flag::Write) || name == "time" => "log",
        _ if spec.has(Flag::MayWrite) => "view then log",
        _ => "view",
    }
}

#[test]
fn the_rows_decide_as_the_names_did() {
    for command in Command::all() {
        let name = command.name;
        let among = |names: &str| names.split(' ').any(|listed| listed == name);
        let route = match command.route {
            Route::Direct(_) => "direct",
            Route::Node(_) => "node",
            Route::Stateless | Route::Container => "stateless",
            Route::BlockingIfAsked => "blocking if asked",
            Route::Blocking(_) => "blocking",
            Route::Pop(_) => "pop",
            Route::Staged => "staged",
            Route::LogIfStoring => "log if storing",
            Route::Opcode(Opcode::Get) | Route::View => "view",
            Route::Opcode(_) | Route::Log => "log",
            Route::ViewThenLog => "view then log",
        };
        assert_eq!(route, route_by_name(command), "{name}");
        let has_no_key = matches!(command.keys, Keys::NoKey);
        let key_use = match without_options(command) {
            KeyUse::Named(..) if has_no_key => KeyUse::Nothing,
            other => other,
        };
        assert_eq!(command.key_use, key_use, "{name}");
        let audited = among(
            "client|kill client|pause client|unblock client|unpause config|resetstat latency|reset monitor slowlog|reset",
        );
        let select = [Bytes::from(name), Bytes::from("1")];
        for (number, (now, before)) in [
(matches!(command.route, Route::Opcode(_)), among("get del unlink mset flushdb flushall set setnx setex psetex append incr decr incrby decrby persist expire pexpire expireat pexpireat")),
(command.is_get(), name == "get"),
(command.is_exec(), name == "exec"),
(command.selected_database(&select).is_some(), name == "select"),
(command.replaces_database(), among("flushall flushdb swapdb")),
(command.is(Property::DeletesKeys), among("del unlink")),
(command.is(Property::Audited), audited),
(command.is(Property::AffectsOthers), audited || among("publish spublish subscribe psubscribe ssubscribe config|set")),
(command.is(Property::KeepsCaching), name.starts_with("client|")),
(command.is(Property::NeverTouches), (name.starts_with("object|") && !has_no_key) || among("exists type ttl pttl expiretime pexpiretime watch memory|usage")),
(command.is_new_in_0_3(), among("delifeq msetex xackdel xdelex xnack")),
(command.is(Property::OneOptionalArgument) && command.arity == -3, among("client|pause client|unblock")),
(command.is(Property::OneOptionalArgument) && command.arity != -3, among("acl|cat acl|genpass acl|log pubsub|channels pubsub|shardchannels slowlog|get") && command.arity == -2),
(matches!(command.route, Route::Direct(DirectCommand::Publish(_))), among("publish spublish")),
(matches!(command.route, Route::Node(NodeCommand::Subscribe(_) | NodeCommand::Unsubscribe(_))), name.ends_with("subscribe")),
(matches!(command.route, Route::Node(NodeCommand::Cluster(_))), route == "node" && command.spec.group == "cluster"),
].into_iter().enumerate() {
assert_eq!(now, before, "{name}: fact {number}");
}
    }
}

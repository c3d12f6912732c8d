//! The right and the key access that each command needs. A command without a row fails.

use std::collections::BTreeSet;

use kelp_redis::table::{self, Flag, Handler};

use super::*;

/// Each right as a user that has all keys, with the rights whose commands that user may run.
const RIGHTS: [(&str, &str, &str); 5] = [
    ("free", "-@all", "free"),
    ("read", "+@read", "free read"),
    ("write", "+@write", "free write"),
    ("all", "+@all", "free read write all reports"),
    ("admins", "+@admin", "free admins reports"),
];

/// The right, the first arguments, and the commands. The keys `r`, `w` and `x` are read, written or
/// both; `*r`, `*w` and `*x` stand for all keys. Missing arguments are 0.
const ROWS: &[(&str, &str, &str)] = &[
    (
        "free",
        "",
        "acl|whoami asking auth client|caching client|getname client|getredir client|id \
        client|info client|no-touch client|reply client|setinfo client|setname client|tracking \
        client|trackinginfo cluster|info cluster|keyslot cluster|myid cluster|nodes cluster|shards \
        cluster|slots command command|count command|docs command|getkeys command|getkeysandflags \
        command|info command|list echo hello info ping quit readonly readwrite reset select",
    ),
    (
        "free",
        "",
        "sentinel|get-master-addr-by-name sentinel|master sentinel|masters sentinel|replicas \
        sentinel|sentinels sentinel|slaves",
    ),
    ("free", "", "client|capa kelp.reads replconf"),
    ("read", "", "dbsize keys randomkey scan"),
    (
        "read",
        "r",
        "bitcount bitfield_ro bitpos digest dump expiretime geodist geohash geopos \
        georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists hexpiretime hget \
        hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield hscan hstrlen httl hvals lindex llen \
        lpos lrange memory|usage object|encoding object|freq object|idletime object|refcount \
        pexpiretime pttl scard sismember smembers smismember sort_ro srandmember sscan strlen substr \
        ttl type xinfo|consumers xinfo|groups xinfo|stream xlen xpending xrange xrevrange zcard \
        zcount zlexcount zmscore zrandmember zrange zrangebylex zrangebyscore zrank zrevrange \
        zrevrangebylex zrevrangebyscore zrevrank zscan zscore",
    ),
    (
        "read",
        "r r",
        "exists lcs mget pfcount sdiff sinter sunion touch",
    ),
    ("read", "2 r r", "sintercard zdiff zinter zintercard zunion"),
    ("read", "r", "kelp.get"),
    ("read", "*r a z", "kelp.range"),
    ("read", "*r p", "kelp.changes"),
    ("write", "id rename x w", "kelp.once"),
    ("read", "streams r r 0 0", "xread"),
    ("read", "*r k by w_*", "sort_ro"),
    (
        "write",
        "w",
        "append expire expireat geoadd hdel hexpire hexpireat hmset hpersist hpexpire \
        hpexpireat hset hsetex hsetnx lpush lpushx lset ltrim persist pexpire pexpireat pfadd psetex \
        restore rpush rpushx sadd set setex setnx setrange srem xack xadd xdel xgroup|create \
        xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|setid xsetid xtrim zadd zrem \
        zremrangebylex zremrangebyrank zremrangebyscore",
    ),
    (
        "write",
        "x",
        "bitfield decr decrby delex getdel getex getset hgetdel hgetex hincrby \
        hincrbyfloat incr incrby incrbyfloat linsert lpop lrem move rpop setbit spop xautoclaim \
        xclaim zincrby zpopmax zpopmin",
    ),
    ("write", "w", "xackdel xcfgset xdelex xidmprecord xnack"),
    ("write", "x", "delifeq increx"),
    ("write", "2 w 0 w 0", "msetex"),
    ("write", "x 0 get", "set"),
    ("write", "x 0 ifeq 0", "set"),
    ("write", "x incr 1 m", "zadd"),
    ("write", "w w", "del unlink"),
    ("write", "w 0 w 0", "mset msetnx"),
    ("write", "r w", "copy"),
    ("write", "r store w", "sort"),
    ("write", "r 0 0 1 m store w", "georadius"),
    ("write", "r 0 1 m store w", "georadiusbymember"),
    (
        "write",
        "x w",
        "blmove brpoplpush lmove rename renamenx rpoplpush smove",
    ),
    ("write", "w r", "geosearchstore zrangestore"),
    ("write", "w r r", "sdiffstore sinterstore sunionstore"),
    ("write", "w 2 r r", "zdiffstore zinterstore zunionstore"),
    ("write", "and w r r", "bitop"),
    ("write", "x r r", "pfmerge"),
    ("write", "x x 1", "blpop brpop bzpopmax bzpopmin"),
    ("write", "2 x x", "lmpop zmpop"),
    ("write", "1 2 x x", "blmpop bzmpop"),
    ("write", "group g c streams x x 0 0", "xreadgroup"),
    (
        "write",
        "*w",
        "flushall flushdb function|delete function|flush function|load function|restore",
    ),
    ("write", "*x", "swapdb"),
    (
        "all",
        "",
        "acl|cat acl|genpass discard exec function|dump function|kill function|list \
        function|stats lastsave lolwut memory|doctor memory|stats multi psubscribe publish \
        pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels pubsub|shardnumsub \
        punsubscribe role script|debug script|exists script|kill script|load spublish ssubscribe \
        subscribe sunsubscribe time unsubscribe unwatch wait waitaof",
    ),
    ("all", "", "script|show"),
    ("all", "r r", "watch"),
    ("all", "0 2 x x", "eval evalsha fcall"),
    ("all", "0 2 r r", "eval_ro evalsha_ro fcall_ro"),
    (
        "all",
        "*r",
        "cluster|countkeysinslot cluster|getkeysinslot cluster|slot-stats",
    ),
    ("all", "*w", "script|flush"),
    ("reports", "", "client|list config|get"),
    (
        "admins",
        "",
        "acl|deluser acl|dryrun acl|getuser acl|list acl|load acl|log acl|save \
        acl|setuser acl|users client|kill client|no-evict client|pause client|unblock \
        client|unpause config|resetstat config|set latency|doctor latency|histogram \
        latency|history latency|latest latency|reset module|list pfselftest slowlog|get slowlog|len \
        slowlog|reset",
    ),
    ("admins", "0 x", "pfdebug"),
    ("admins", "*r", "monitor"),
];

/// These have the right of `kelp backup`, and a test of their own.
const BACKUP_COMMANDS: [&str; 2] = ["bgsave", "sync"];

/// The right, the access to all keys, and the words of each command. HELP is always free.
fn rows() -> Vec<(&'static str, Option<&'static str>, Vec<&'static str>)> {
    let names = table::all().iter().map(|spec| spec.name);
    let helps = names.filter(|name| name.ends_with("|help"));
    let rows = ROWS
        .iter()
        .copied()
        .chain(helps.map(|name| ("free", "", name)));
    let mut all = Vec::new();
    for (right, arguments, names) in rows {
        for name in names.split(' ') {
            let spec = table::find(name.as_bytes()).expect("it is a command");
            let mut arguments = arguments.split_whitespace().peekable();
            let on_all = arguments.next_if(|word| word.starts_with('*'));
            let mut words: Vec<_> = name.split('|').chain(arguments).collect();
            while !spec.takes(words.len()) {
                words.push("0");
            }
            all.push((right, on_all, words));
        }
    }
    all
}

#[test]
fn each_command_has_a_row() {
    let rows = rows().into_iter().map(|(_, _, words)| {
        let words: Vec<_> = words.into_iter().map(bytes::Bytes::from).collect();
        table::resolve(&words).expect("it is valid").name
    });
    let listed: BTreeSet<_> = rows.chain(BACKUP_COMMANDS).collect();
    let mut missing = table::all().to_vec();
    missing.retain(|spec| {
        let is_container = matches!(spec.handler, Handler::Container);
        !(listed.contains(spec.name) || is_container || spec.has(Flag::Internal))
    });
    assert!(missing.is_empty(), "{missing:?}");
}

/// A connection, and the name of its user.
struct LoggedIn {
    name: &'static str,
    wire: Wire,
}

/// A refused command is also sent. An allowed one could block, or change the connection.
fn check(admin: &mut Wire, user: &mut LoggedIn, words: &[&str], is_allowed: bool) {
    let LoggedIn { name, wire } = user;
    let command = words.join(" ");
    let reply = admin.ask(&format!("ACL DRYRUN {name} {command}"));
    assert_eq!(reply == "OK", is_allowed, "{name}: {command}: {reply}");
    if !is_allowed {
        wire.check_part(&command, "NOPERM");
    }
}

#[test]
fn each_command_needs_its_right() {
    let (cluster, mut admin) = closed();
    for (name, rule, granted) in RIGHTS {
        let wire = user(&mut admin, &cluster, name, &format!("~* &* {rule}"));
        let mut user = LoggedIn { name, wire };
        for (right, _, words) in rows() {
            let is_allowed = granted.split(' ').any(|granted| granted == right);
            check(&mut admin, &mut user, &words, is_allowed);
        }
    }
}

#[test]
fn a_dry_run_knows_the_rights_that_a_command_checks_when_it_runs() {
    let (cluster, mut admin) = closed();
    for (name, rules, is_allowed) in [
        ("reader", "~* +@all", false),
        ("partial", "~a +kelp.backup", false),
        ("saver", "%R~* +kelp.backup", true),
    ] {
        let mut wire = user(&mut admin, &cluster, name, rules);
        wire.check("REPLCONF capa eof rdb-only 1", "OK");
        let [save, sync] = BACKUP_COMMANDS;
        check(
            &mut admin,
            &mut LoggedIn { name, wire },
            &[sync],
            is_allowed,
        );
        let reply = admin.ask(&format!("ACL DRYRUN {name} {save}"));
        assert_eq!(reply == "OK", is_allowed, "{name}: {reply}");
    }
    for (name, rules, is_allowed) in [("tuner", "+config", false), ("owner", "+@admin", true)] {
        let wire = user(&mut admin, &cluster, name, rules);
        let mut user = LoggedIn { name, wire };
        let words = ["config", "set", "maxmemory", "0", "RequirePass", "secret"];
        check(&mut admin, &mut user, &words[..4], true);
        check(&mut admin, &mut user, &words, is_allowed);
    }
}

#[test]
fn each_command_needs_its_access_to_each_key() {
    let (cluster, mut admin) = closed();
    let mut open = |name: &'static str, keys: &str| {
        let rules = format!("+@all +@admin &* {keys}");
        let wire = user(&mut admin, &cluster, name, &rules);
        LoggedIn { name, wire }
    };
    let mut limited = open("limited", "%R~r %W~w ~x ~k");
    let mut on_all = [open("*r", "%R~*"), open("*w", "%W~*")];
    for (_, access, words) in rows() {
        check(&mut admin, &mut limited, &words, access.is_none());
        for user in on_all.iter_mut().filter(|_| access.is_some()) {
            let is_allowed = access == Some(user.name);
            check(&mut admin, user, &words, is_allowed);
        }
        for (at, key) in words.iter().enumerate() {
            let weaker = ["r", "w"].into_iter().filter(|other| other != key);
            for other in weaker.filter(|_| matches!(*key, "r" | "w" | "x")) {
                let mut words = words.clone();
                words[at] = other;
                check(&mut admin, &mut limited, &words, false);
            }
        }
    }
}

#[test]
fn ranges_and_wrapped_commands_stay_within_the_rules() {
    let (cluster, mut admin) = closed();
    let rules = "~app:* &app db=0 +@all -flushall -decr";
    let wire = user(&mut admin, &cluster, "app", rules);
    let mut app = LoggedIn { name: "app", wire };
    for (command, is_allowed) in [
        ("kelp.range app:a app:z", true),
        ("kelp.range a z prefix app:", true),
        ("kelp.range app: b", false),
        ("kelp.changes app:x", true),
        ("kelp.changes app", false),
        ("kelp.once a incr app:n", true),
        ("kelp.once a incr n", false),
        ("kelp.once a decr app:n", false),
        ("kelp.once a flushall", false),
        ("kelp.once a move app:n 1", false),
        ("kelp.once a publish app m", true),
        ("kelp.once a publish other m", false),
    ] {
        let words: Vec<_> = command.split(' ').collect();
        check(&mut admin, &mut app, &words, is_allowed);
    }
    admin.check("KELP.ONCE a INCR app:n", ":1");
    app.wire.check("KELP.ONCE a INCR app:n", ":2");

    app.wire.start("KELP.CHANGES app: BLOCK 0");
    admin.until("CLIENT LIST", "flags=b");
    admin.check("ACL SETUSER app resetkeys; SET app:secret 1", "OK; OK");
    app.wire.expect_start("-NOPERM");
}

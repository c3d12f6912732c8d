//! For each anomaly of docs/reference/verify.md that clients can see, a server that causes it is caught.

use kelp_history::Anomaly;
use kelp_redis::Reply;

use super::server::{Job, Server};
use super::trial::Trial;
use crate::WatchLoss;

/// A run that outlasts all TTLs, on each port and on both.
fn timed(workload: &'static str) -> [Trial; 3] {
    ["redis", "client", "client redis"].map(|ports| Trial {
        ports,
        seconds: 15,
        calls_per_second: 40,
        ..Trial::of(workload)
    })
}

#[test]
fn a_lock_for_everyone_has_two_holders() {
    for trial in timed("mutex") {
        trial.catches(Anomaly::TwoHolders, |server, job| {
            server.execute(&job.without("'NX', ").without("NX"))
        });
    }
}

#[test]
fn a_lock_that_only_scripts_ignore_has_two_holders() {
    Trial::of("mutex").catches(Anomaly::TwoHolders, |server, job| {
        server.execute(&job.without("'NX', "))
    });
}

#[test]
fn a_lock_for_each_port_has_two_holders() {
    let [.., both] = timed("mutex");
    both.catches(Anomaly::TwoHolders, |server, job| {
        if job.address.starts_with("client") {
            server.execute_on_copy(job)
        } else {
            server.execute(job)
        }
    });
}

#[test]
fn a_release_without_effect_is_a_wrong_condition() {
    Trial::of("mutex").catches(Anomaly::WrongCondition, |server, job| {
        if job.commands[0][1].contains("'DEL'") {
            Reply::Integer(1)
        } else {
            server.execute(job)
        }
    });
}

/// A server whose clock runs at this share of the true speed.
fn at_speed<const PERCENT: u64>(server: &mut Server, job: &Job) -> Reply {
    server.millis = server.millis * PERCENT / 100;
    server.execute(job)
}

#[test]
fn short_ttls_are_an_early_expiry() {
    for trial in timed("ttl") {
        trial.catches(Anomaly::EarlyExpiry, at_speed::<5_000>);
        assert_eq!(trial.run(at_speed::<150>), [Anomaly::EarlyExpiry]);
    }
}

#[test]
fn long_or_endless_ttls_are_a_late_expiry() {
    for trial in timed("ttl") {
        trial.catches(Anomaly::LateExpiry, at_speed::<0>);
        assert_eq!(trial.run(at_speed::<66>), [Anomaly::LateExpiry]);
    }
    for trial in timed("mutex") {
        assert_eq!(trial.run(at_speed::<0>), [Anomaly::LateExpiry]);
    }
}

/// A server whose lookups with the command of this index see keys for 150 ms longer.
fn lags<const COMMAND: usize>(server: &mut Server, job: &Job) -> Reply {
    if job.is(["GET", "EXISTS", "EVAL", "SCAN", "KEYS", "KELP.RANGE"][COMMAND]) {
        server.millis = server.millis.saturating_sub(150);
    }
    server.execute(job)
}

#[test]
fn any_lookup_of_a_key_just_after_its_deadline_is_a_late_expiry() {
    let [redis, client, both] = timed("expiry");
    for trial in [redis, client] {
        trial.catches(Anomaly::LateExpiry, lags::<0>);
        assert_eq!(trial.run(lags::<2>), [Anomaly::LateExpiry]);
    }
    for lie in [lags::<1>, lags::<3>, lags::<4>, lags::<5>] {
        assert_eq!(both.run(lie), [Anomaly::LateExpiry]);
    }
}

#[test]
fn ttls_must_not_follow_a_clock_that_jumps() {
    fn jumps<const BEFORE: u64, const AFTER: u64>(server: &mut Server, job: &Job) -> Reply {
        server.millis += if server.millis < 3_000 { BEFORE } else { AFTER };
        server.execute(job)
    }
    for trial in timed("ttl") {
        assert_eq!(trial.run(jumps::<0, 20_000>), [Anomaly::EarlyExpiry]);
        assert_eq!(trial.run(jumps::<20_000, 0>), [Anomaly::LateExpiry]);
        assert_eq!(trial.run(jumps::<0, 990>), []);
        assert_eq!(trial.run(jumps::<990, 0>), []);
    }
}

#[test]
fn a_server_that_halts_beyond_ttls_and_timeouts_is_valid() {
    for trial in [timed("ttl"), timed("expiry"), timed("mutex")].concat() {
        let halting = Trial {
            seconds: 60,
            halt_permille: 10,
            ..trial
        };
        assert_eq!(halting.run(Server::execute), []);
    }
}

#[test]
fn a_run_without_load_still_tests_ttls_and_locks() {
    let idle = |workload| Trial {
        seconds: 0,
        ..Trial::of(workload)
    };
    idle("ttl").catches(Anomaly::EarlyExpiry, at_speed::<5_000>);
    idle("ttl").catches(Anomaly::LateExpiry, at_speed::<0>);
    idle("mutex").catches(Anomaly::LateExpiry, at_speed::<0>);
    idle("mutex").catches(Anomaly::TwoHolders, at_speed::<5_000>);
    idle("mutex").catches(Anomaly::TwoHolders, |server, job| {
        server.execute(&job.without("NX"))
    });
}

#[test]
fn a_port_without_evidence_is_undecided() {
    let short = Trial {
        seconds: 1,
        has_last_reads: false,
        ..Trial::of("ttl")
    };
    assert_eq!(short.run(Server::execute), [Anomaly::Undecided]);
    let [.., mut both] = timed("mutex");
    both.has_last_reads = false;
    both.catches(Anomaly::Undecided, |server, job| {
        if job.address.starts_with("redis") {
            refusal()
        } else {
            server.execute(job)
        }
    });
}

#[test]
fn a_write_without_its_lock_is_a_broken_fence() {
    Trial::of("lock").catches(Anomaly::BrokenFence, |server, job| {
        server.execute(&job.without("if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end"))
    });
}

#[test]
fn a_lagging_replica_gives_a_stale_read() {
    Trial::of("register").catches(Anomaly::StaleRead, |server, job| {
        if server.count.is_multiple_of(30) {
            server.copy = server.store.clone();
        }
        if job.is("GET") {
            server.execute_on_copy(job)
        } else {
            server.execute(job)
        }
    });
}

#[test]
fn an_ignored_condition_is_not_linearizable() {
    Trial::of("register").catches(Anomaly::NotLinearizable, |server, job| {
        server.execute(&job.without("NX"))
    });
}

#[test]
fn a_write_that_is_only_acknowledged_is_lost() {
    Trial::of("redis-lists").catches(Anomaly::LostWrite, |server, job| {
        server.copy = server.store.clone();
        if server.count.is_multiple_of(10) {
            server.execute_on_copy(job)
        } else {
            server.execute(job)
        }
    });
}

#[test]
fn a_repeated_write_is_applied_twice() {
    Trial::of("redis-lists").catches(Anomaly::AppliedTwice, |server, job| {
        if server.count.is_multiple_of(10) {
            server.execute(job);
        }
        server.execute(job)
    });
}

#[test]
fn a_refusal_after_the_execution_is_a_failed_write() {
    Trial::of("redis-lists").catches(Anomaly::FailedWrite, |server, job| {
        let reply = server.execute(job);
        if server.count.is_multiple_of(10) {
            refusal()
        } else {
            reply
        }
    });
}

fn refusal() -> Reply {
    Reply::Error("TRYAGAIN not executed".into())
}

#[test]
fn half_of_a_transfer_is_a_torn_read() {
    Trial::of("redis-scripts").catches(Anomaly::TornRead, |server, job| {
        server.execute(&job.without("redis.call('HINCRBY', KEYS[1], to, amount)"))
    });
}

#[test]
fn replicas_with_their_own_random_numbers_differ() {
    Trial::of("redis-scripts").catches(Anomaly::Divergence, |server, job| {
        let (first, second) = (server.execute(job), server.execute_on_copy(job));
        if job.address.ends_with('1') {
            first
        } else {
            second
        }
    });
}

#[test]
fn a_forgotten_subscriber_is_a_lost_delivery() {
    Trial::of("redis-pubsub").catches(Anomaly::LostDelivery, |server, job| {
        server.subscribers.truncate(1);
        server.execute(job)
    });
}

#[test]
fn a_scan_beyond_its_end_has_a_phantom() {
    let trial = Trial {
        ports: "client",
        ..Trial::of("scans")
    };
    trial.catches(Anomaly::Phantom, |server, job| {
        server.execute(&job.without("and key < ARGV[2]"))
    });
}

#[test]
fn a_wrong_length_is_a_wrong_reply() {
    Trial::of("redis-lists").catches(Anomaly::WrongReply, |server, job| {
        match server.execute(job) {
            Reply::Integer(length) => Reply::Integer(length + 1),
            other => other,
        }
    });
}

#[test]
fn a_lost_watch_needs_a_cause_and_never_lets_exec_run() {
    fn fails(server: &mut Server, job: &Job) -> Reply {
        if job.is_transaction && server.unwatch(job) {
            Reply::NullArray
        } else {
            server.execute(job)
        }
    }
    let mut trial = Trial::of("redis-watch");
    trial.catches(Anomaly::WrongCondition, fails);
    trial.watch_loss = Some(WatchLoss::Split(1));
    assert_eq!(
        trial.run(fails),
        [Anomaly::WrongCondition],
        "a key leaves once"
    );
    trial.watch_loss = Some(WatchLoss::Relay);
    assert_eq!(trial.run(fails), []);
    trial.catches(Anomaly::WrongCondition, |server, job| {
        server.unwatch(job);
        server.execute(job)
    });
}

/// The commands of an earlier and a later transaction on one list.
type Conflict = [&'static str; 2];
const OVERWRITES: Conflict = ["RPUSH", "RPUSH"];
const SEES: Conflict = ["RPUSH", "LRANGE"];
const MISSES: Conflict = ["LRANGE", "RPUSH"];

fn lists() -> Trial {
    Trial {
        seconds: 8,
        ..Trial::of("redis-lists")
    }
}

#[test]
fn interleaved_writes_are_g0() {
    lists().catches(Anomaly::G0, |server, job| {
        interleave(server, job, OVERWRITES, OVERWRITES)
    });
}

#[test]
fn reads_of_uncommitted_writes_are_g1c() {
    lists().catches(Anomaly::G1c, |server, job| {
        interleave(server, job, SEES, OVERWRITES)
    });
}

#[test]
fn read_skew_is_g_single() {
    lists().catches(Anomaly::GSingle, |server, job| {
        interleave(server, job, MISSES, SEES)
    });
}

#[test]
fn write_skew_is_g2() {
    lists().catches(Anomaly::G2, |server, job| {
        interleave(server, job, MISSES, MISSES)
    });
}

/// Finds a waiting transaction that shares two lists with `job`. Runs `job` before it on the list
/// with the conflict `there`, and after it on that with `back`.
fn interleave(server: &mut Server, job: &Job, there: Conflict, back: Conflict) -> Reply {
    let action = |job: &Job, list: &str| {
        let has = |name: &&str| job.commands.iter().any(|words| words[..2] == [*name, list]);
        ["RPUSH", "LRANGE"].into_iter().find(has)
    };
    let mut own: Vec<_> = job.commands.iter().map(|words| &words[1]).collect();
    own.sort();
    own.dedup();
    let found = server
        .waiting
        .iter()
        .enumerate()
        .find_map(|(place, other)| {
            let shared = own
                .iter()
                .filter_map(|list| Some((*list, [action(job, list)?, action(other, list)?])));
            let mut shared: Vec<_> = shared.collect();
            shared.sort_by_key(|(_, conflict)| *conflict != there);
            let conflicts = shared.iter().map(|(_, conflict)| *conflict);
            conflicts
                .eq([there, [back[1], back[0]]])
                .then(|| (place, shared[0].0))
        });
    let Some((place, list)) = found else {
        return server.execute(job);
    };
    let early = job
        .commands
        .iter()
        .map(|words| (words[1] == *list).then(|| server.command(words)));
    let early: Vec<_> = early.collect();
    let other = server.waiting.remove(place).unwrap();
    other.answer(server.execute(&other));
    let replies = early.into_iter().zip(&job.commands);
    Reply::Array(
        replies
            .map(|(reply, words)| reply.unwrap_or_else(|| server.command(words)))
            .collect(),
    )
}

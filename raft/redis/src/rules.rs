//! The rules by which apply executes a log entry, and the feature version that adds each.
//!
//! All replicas must get the same result from an entry, whichever program they run and whenever
//! they replay it. So a change of what a command writes, answers or charges is a rule here, and the
//! code keeps the other branch for entries from before that version. Only this file maps versions to
//! rules. `docs/formats` describes the newest rules, and `old-data.md` there the older layouts.
//!
//! A rule is a method, so that testing it is one comparison with a constant (ADR 107).

/// The rules of one feature version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rules {
    version: u32,
}

/// One of the rules, as in `Rules::has_pages`.
pub(crate) type Rule = fn(Rules) -> bool;

impl Rules {
    /// The rules of a group whose version was never raised.
    pub const FIRST: Self = Self::at(1);

    /// All rules that this program knows.
    pub const NEWEST: Self = Self::at(23);

    /// The rules of a feature version.
    #[inline]
    pub const fn at(version: u32) -> Self {
        Self { version }
    }

    /// Their feature version.
    #[inline]
    pub const fn version(self) -> u32 {
        self.version
    }

    /// The first feature version in which `rule` holds. It must hold in [`Self::NEWEST`].
    pub fn first_version_with(rule: impl Fn(Self) -> bool) -> u32 {
        (Self::FIRST.version..Self::NEWEST.version)
            .find(|version| rule(Self::at(*version)))
            .unwrap_or(Self::NEWEST.version)
    }

    /// Whether every rule holds.
    #[inline]
    pub(crate) const fn are_all(self) -> bool {
        self.version >= Self::NEWEST.version
    }
}

/// Defines a method for each rule, which is true from the version of its block on.
macro_rules! rules {
    ($($version:literal { $($(#[$doc:meta])+ $visibility:vis $name:ident;)+ })+) => {
        $(const _: () = assert!($version <= Rules::NEWEST.version);)+

        impl Rules {$($(
            $(#[$doc])+
            #[inline]
            $visibility const fn $name(self) -> bool {
                self.version >= $version
            }
        )+)+}
    };
}

// The number of a released rule never changes. Versions 3, 4, 6 and 21 change nothing in apply.
rules! {
    2 {
        /// The opcode `hash_at` exists.
        pub has_hash_at;
    }
    5 {
        /// A deadline can be a date, which follows the wall clock, and machines record their clocks.
        pub has_dates;
    }
    7 {
        /// The opcode `redis` exists.
        pub has_redis;
        /// A pass over the batch is charged for the writes of its own entry, not for all.
        pub charges_own_writes_only;
    }
    8 {
        /// The opcode `access`, credentials in commands and audit records exist.
        pub has_access;
    }
    9 {
        /// A command that finds no budget defers the rest of its sub-batch.
        pub defers_commands;
        /// A transaction of the binary protocol has its own work budget.
        pub budgets_transactions;
        /// A user can be limited to channels and databases.
        pub has_scoped_users;
        /// An ACL rule can forbid a command that needs no right.
        pub(crate) forbids_free_commands;
        /// Cursors have 32 bits in a collection and 45 among keys, not 48.
        pub(crate) has_short_cursors;
        /// A scan is not charged for the pending deletes that it passes.
        pub(crate) passes_deletes_for_free;
        /// A lookup removes only some expired fields of a hash, and commands skip the others.
        pub(crate) purges_fields_in_steps;
        /// PUBLISH counts its receivers, and scripts can call PUBSUB NUMSUB and SHARDNUMSUB.
        pub(crate) counts_subscribers;
        /// Scripts can call INFO.
        pub(crate) has_info_in_scripts;
        /// BITOP has DIFF, DIFF1, ANDOR and ONE.
        pub(crate) has_bitop_comparisons;
        /// DELIFEQ exists.
        pub(crate) has_delifeq;
        /// MSETEX exists.
        pub(crate) has_msetex;
        /// XNACK exists.
        pub(crate) has_xnack;
        /// XDELEX and XACKDEL exist, and XADD and XTRIM have KEEPREF, DELREF and ACKED.
        pub(crate) has_reference_policies;
        /// XREAD takes the id `+`.
        pub(crate) reads_last_entry;
        /// A claim counts deliveries only up to 2^63 - 1.
        pub(crate) limits_delivery_count;
    }
    10 {
        /// The bytes that a Redis request and an entry hold are limited.
        pub limits_held_bytes;
    }
    11 {
        /// Hashes, sets and sorted sets are written in pages, and `kelp.maintain` converts their rows.
        pub has_pages;
        /// A large string goes into segments when a part of it changes.
        pub has_segments;
        /// A row of the expiry index also serves the later deadlines of its key.
        pub shares_expiry_rows;
        /// MEMORY USAGE estimates a collection from samples.
        pub(crate) samples_memory_usage;
    }
    12 {
        /// Values can have 16 MiB and commands 32 MiB.
        pub has_large_values;
        /// Work whose memory was released has a separate, larger budget.
        pub(crate) budgets_time_separately;
        /// `kelp.stage` executes a large removal in steps.
        pub(crate) removes_in_steps;
    }
    13 {
        /// A transaction of the binary protocol can increment.
        pub increments_in_transactions;
        /// KELP.GET exists, and SET and DELEX have IFREV.
        pub(crate) has_revision_commands;
        /// KELP.ONCE and `kelp.forget` exist.
        pub(crate) has_kelp_once;
    }
    14 {
        /// The audit record of a deletion has the revision before it.
        pub audits_revisions;
    }
    15 {
        /// The opcode `slot_rule` exists.
        pub has_slot_rule;
    }
    16 {
        /// The opcode `shard` exists.
        pub has_shards;
    }
    17 {
        /// The opcode `begin_epoch` exists.
        pub has_epochs;
        /// XCLAIM has DELETED.
        pub(crate) claims_deleted_entries;
    }
    18 {
        /// A numbered command of the relay takes effect once, and the opcode `cancel` exists.
        pub has_numbered_commands;
        /// A shard counts its entries that publish.
        pub counts_publishing_entries;
    }
    19 {
        /// Sets stay in pages up to 16 times the size of other collections.
        pub(crate) has_large_set_trees;
        /// Combined sets are probed and written leaf by leaf.
        pub(crate) combines_sets_by_leaves;
        /// A draw of many members among rows takes several from each window.
        pub(crate) shares_sample_windows;
        /// ZSCAN returns a sorted set in pages whole if it fits one reply.
        pub(crate) scans_whole_trees;
        /// A list moves to pages before a change in its middle.
        pub(crate) has_list_pages;
        /// XREADGROUP has CLAIM.
        pub(crate) claims_idle_entries;
        /// Strings go into segments from 8 KiB on, not from 64 KiB.
        pub splits_medium_strings;
        /// All strings that go into segments get the same id.
        pub(crate) shares_segment_id;
        /// A rewrite of a string in segments writes only the segments that differ.
        pub(crate) rewrites_changed_segments;
        /// `kelp.reclaim` deletes the rows of a small orphan one by one.
        pub(crate) reclaims_by_point_deletes;
        /// A staged copy of a changed source starts again without an error.
        pub(crate) restarts_staged_copies;
        /// `kelp.stage` takes the payload of RESTORE in parts.
        pub(crate) restores_in_parts;
    }
    20 {
        /// Each page of ZSCAN reads the whole tree of a small sorted set.
        pub(crate) scans_small_trees;
        /// The parts of RESTORE can divide the groups of a stream, which needs no entries.
        pub(crate) restores_groups_in_parts;
    }
    22 {
        /// A change of users records the certificate names that it removes.
        pub records_removed_certificates;
        /// Pops are recorded in a journal, which `kelp.put-back` checks.
        pub has_pop_journal;
        /// `kelp.prune` exists.
        pub(crate) prunes_expiry_index;
        /// Two long members of a sorted set with the same start cannot get the same score.
        pub(crate) refuses_long_name_ties;
        /// A long bound of a range by name is compared with whole names.
        pub(crate) compares_long_bounds;
        /// The items of a script's reply are charged.
        pub(crate) charges_script_replies;
        /// `redis.acl_check_cmd` raises an error for a call that it cannot check.
        pub(crate) refuses_invalid_acl_checks;
        /// A difference reads each input that is no larger than the first, and probes only the others.
        pub(crate) scans_small_subtrahends;
        /// BITOP charges a short source only for the bytes that it clears.
        pub(crate) charges_cleared_bytes_only;
        /// PUBLISH fails on the channels of Sentinel.
        pub(crate) reserves_sentinel_channels;
        /// A step of a staged result takes more members if opening its inputs is much work.
        pub(crate) scales_staged_steps;
        /// XREADGROUP CLAIM removes deleted entries from the tree of its group.
        pub(crate) prunes_idle_index;
        /// SET, MSETEX and HSETEX with a deadline in the past write and notify as in Redis 8.
        pub(crate) notifies_past_deadlines;
        /// OBJECT IDLETIME, and FREQ in a script or transaction, are errors.
        pub(crate) refuses_unknown_key_usage;
    }
    23 {
        /// The opcode `raise_revision_base` exists.
        pub raises_revision_base;
        /// A Redis request can report the calls of its scripts.
        pub reports_script_calls;
        /// A Redis request can list the keys of only some slots.
        pub lists_by_slots;
        /// `maxmemory` also refuses the writes of the binary protocol.
        pub refuses_all_writes_when_full;
        /// Under `maxmemory`, large results of scripts and copies defer the later writes of their node.
        pub defers_behind_large_results;
        /// The journal of pops records how far back it reaches, and an older pop is not put back.
        pub dates_pop_journal;
        /// A change of users is refused if it would drop the record of a removed certificate name.
        pub keeps_removed_certificates;
        /// A user can have selectors, globs of keys and rules with a first argument.
        pub has_acl_selectors;
        /// A category forbids all commands that it has in Redis.
        pub(crate) forbids_whole_categories;
        /// The refusal of a script's command names the ACL rules that would allow it.
        pub(crate) advises_in_script_refusals;
        /// PUBLISH fails where it would count a pattern that may not match.
        pub(crate) counts_receivers_exactly;
        /// Long members of a sorted set with the same start and score are ordered by whole names.
        pub(crate) orders_long_name_ties;
        /// A function that changes the state of its library's top level gets an error.
        pub(crate) protects_library_state;
        /// A script that only sets options of `cjson` gets an error.
        pub(crate) refuses_unused_json_options;
        /// Lua has the names that Redis 8 and Valkey add, such as `server`.
        pub(crate) has_valkey_lua_names;
        /// SCRIPT SHOW exists.
        pub(crate) has_script_show;
        /// INCREX exists.
        pub(crate) has_increx;
        /// BITCOUNT takes a start without an end.
        pub(crate) counts_bits_to_end;
        /// HEXPIRE and its variants take their condition after the fields.
        pub(crate) has_trailing_ttl_condition;
        /// HSETEX has NX and XX.
        pub(crate) has_hsetex_key_condition;
        /// ZSCAN has NOSCORES.
        pub(crate) has_noscores;
        /// Unions and intersections have AGGREGATE COUNT.
        pub(crate) has_aggregate_count;
        /// GEOSEARCH has BYPOLYGON.
        pub(crate) has_polygon_search;
        /// Streams have idempotent producers: in XADD, XCFGSET, XIDMPRECORD, XINFO and payloads.
        pub(crate) has_stream_producers;
        /// RESTORE and XCLAIM can restore released entries, and XCLAIM the times of consumers.
        pub(crate) restores_released_entries;
        /// RESTORE takes a payload of any RDB version, and one whose checksum is 0.
        pub(crate) reads_all_rdb_versions;
        /// CLIENT LIST and CLIENT KILL have the filters of Valkey, which all nodes must understand.
        pub(crate) has_valkey_client_filters;
    }
}

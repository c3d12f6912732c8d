"""The package against real nodes. Each test runs with the blocking client and with asyncio."""

import asyncio
import logging
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from itertools import islice
from unittest import mock

import redis
from clients import PORTS, TIMEOUT, cluster, plain, resolve, retry, sentinel, wrap
from proxy import Proxy

import kelp_client
from kelp_client import Entry, KelpError, LockLostError, LockTimeoutError

logging.getLogger("kelp_client").addHandler(logging.NullHandler())
other = plain(redis, decode_responses=True, socket_timeout=TIMEOUT)


def until(condition):
    end = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < end, "the condition did not come true"
        time.sleep(0.01)


class BlockingClient(unittest.TestCase):
    library = redis

    def setUp(self):
        self.key = f"{uuid.uuid4().hex}/"
        self.kelp = self.connect()
        self.proxy = Proxy()
        self.addCleanup(self.proxy.close)

    def connect(self, way=plain, retry_for=30, **options):
        client = way(self.library, **{"decode_responses": True, **options})
        self.addCleanup(lambda: resolve(getattr(client, "aclose", client.close)()))
        return wrap(self.library, client, retry_for=retry_for)

    def proxied(self, resends=0, **options):
        return self.connect(port=self.proxy.port, retry=retry(self.library, resends), **options)

    def use_everything(self, kelp, key, data=str):
        watch = kelp.watch(key)
        assert kelp.get(key) == Entry(data(key), None, 0, "none")
        revision = kelp.set(key, "é", if_revision=0)
        entry = Entry(data(key), data("é"), revision, "string")
        assert kelp.set(key, "b", if_revision=0) is None
        assert kelp.get(key) == next(watch) == entry
        assert list(kelp.range(prefix=key, snapshot=True)) == [entry]
        assert not kelp.delete(key, if_revision=revision - 1)
        assert kelp.delete(key, if_revision=revision)
        assert next(watch).type == "none"
        assert [kelp.once("INCR", key, id=id) for id in (key, key, None)] == [1, 1, 2]
        assert kelp.once("BITOP", "OR", key, key) == 1
        with kelp.lock(key + "lock") as lock:
            lock.renew()
            assert lock.once("GETDEL", key) == data("2")
            assert lock.once("GETDEL", key) is None
        assert list(kelp.range(prefix=key)) == []

    def test_each_kind_of_connection_works(self):
        for way in (plain, sentinel, cluster):
            for protocol, data in ((2, str), (3, str), (2, str.encode), (3, str.encode)):
                with self.subTest(way=way, protocol=protocol, data=data):
                    kelp = self.connect(way, protocol=protocol, decode_responses=data is str)
                    self.use_everything(kelp, uuid.uuid4().hex, data)

    def test_the_database_of_the_client_is_used(self):
        other.set(self.key, "zero")
        self.use_everything(self.connect(db=3), self.key)
        assert other.get(self.key) == "zero"

    def test_shards_work_with_tags(self):
        relayed = self.connect(port=PORTS["shards_plain"][0])
        for kelp in (relayed, self.connect(cluster, ports=PORTS["shards_cluster"])):
            prefix = uuid.uuid4().hex
            # These tags are in different halves of the slots.
            keys = [prefix + "{a}", prefix + "{b}"]
            for key in keys:
                self.use_everything(kelp, key)
                kelp.set(key, 1)
            assert [entry.key for entry in kelp.range(prefix=prefix)] == keys
            self.assertRaisesRegex(redis.ResponseError, "tag", kelp.watch, prefix)
            with kelp.lock(keys[0] + "lock") as lock:
                self.assertRaisesRegex(redis.ResponseError, "slot", lock.once, "INCR", keys[1])

    def test_a_watch_finds_its_shard_with_an_outdated_slot_map(self):
        kelp = self.connect(cluster, ports=PORTS["shards_cluster"])
        watch = kelp.watch(self.key + "{a}")
        revision = kelp.set(self.key + "{a}", 1)
        slots = kelp._client.nodes_manager.slots_cache
        slots[kelp._client.keyslot("a")] = list(slots[0])
        assert next(watch).revision == revision

    def test_binary_data_is_kept_or_refused(self):
        kelp, key = self.connect(decode_responses=False), self.key.encode() + b"\xff\0"
        watch = self.kelp.watch(self.key)
        revision = kelp.set(key, b"\xfe", ttl=timedelta(minutes=10))
        assert 500 < other.ttl(key) <= 600
        assert list(kelp.range(prefix=key[:-1])) == [Entry(key, b"\xfe", revision, "string")]
        self.assertRaisesRegex(KelpError, "decode_responses", next, watch)
        assert watch.revision < revision

    def test_ranges_have_bounds_order_and_pages(self):
        keys = [f"{self.key}{number:04}" for number in range(1010)]
        other.mset(dict.fromkeys(keys, "old"))
        assert [entry.key for entry in self.kelp.range(keys[2], limit=1002)] == keys[2:1004]
        down = self.kelp.range(keys[2], keys[4], reverse=True, values=False)
        assert [(entry.key, entry.value) for entry in down] == [(keys[3], None), (keys[2], None)]
        snapshot = self.kelp.range(prefix=self.key, snapshot=True)
        self.assertRaisesRegex(KelpError, "first page", lambda: snapshot.revision)
        next(snapshot)
        other.set(keys[-1], "new")
        assert [entry.value for entry in snapshot] == ["old"] * 1009
        assert next(self.kelp.watch(self.key, after=snapshot.revision)).value == "new"

    def test_a_range_passes_an_empty_page_and_reports_a_lost_snapshot(self):
        self.proxy.answer(b"KELP.RANGE", b"*3\r\n$1\r\nc\r\n$1\r\n7\r\n*0\r\n")
        self.proxy.answer(b"CURSOR", b"-NOSNAPSHOT ended\r\n")
        snapshot = self.proxied().range(prefix=self.key, snapshot=True)
        self.assertRaises(kelp_client.SnapshotLostError, list, snapshot)

    def test_a_watch_resumes_within_a_revision_without_a_gap(self):
        watch = self.kelp.watch(self.key)
        other.mset({self.key + "a": 1, self.key + "b": 2})
        first = next(watch)
        resumed = self.kelp.watch(self.key, after=watch.revision)
        assert list(islice(resumed, 2)) == [first, next(watch)]
        assert self.kelp.watch(self.key, after=watch.revision).poll() is None

    def test_a_watch_waits_within_the_socket_timeout_and_beside_other_calls(self):
        kelp = self.proxied(socket_timeout=0.5)
        with ThreadPoolExecutor() as pool, kelp.watch(self.key) as watch:
            changes = pool.submit(list, watch)
            until(lambda: b"".join(self.proxy.requests).count(b"BLOCK\r\n$3\r\n250") >= 3)
            revision = kelp.set(self.key, 1)
            until(lambda: watch.revision >= revision)
        assert [change.revision for change in changes.result()] == [revision]

    def test_a_watch_reports_history_that_is_gone(self):
        kelp = self.connect(db=9)
        watch = kelp.watch(self.key)
        kelp.once("MSET", *range(4000))
        kelp.once("FLUSHDB")
        self.assertRaises(kelp_client.HistoryTrimmedError, watch.poll)
        self.assertRaises(kelp_client.HistoryTrimmedError, kelp.watch, after=2**63)

    def test_a_lost_reply_changes_no_result(self):
        for resends in (0, 3):
            kelp, key = self.proxied(resends), f"{self.key}{resends}"
            self.proxy.lose_reply(b"KELP.ONCE")
            self.proxy.answer(b"KELP.ONCE", b"-INDOUBT unknown\r\n")
            self.proxy.answer(b"KELP.ONCE", b"-CLUSTERDOWN no leader\r\n")
            assert kelp.once("INCR", key) == 1
            self.proxy.lose_reply(b"KELP.ONCE")
            assert kelp.set(key, 5, if_revision=kelp.get(key).revision) == kelp.get(key).revision
            self.proxy.lose_reply(b"KELP.ONCE")
            assert kelp.delete(key)
            for text in (b"KELP.ONCE", b"PEXPIRE", b"DEL"):
                self.proxy.lose_reply(text)
            with kelp.lock(key, wait=0) as lock:
                assert lock.token == kelp.get(key).revision
                lock.renew()
            assert not self.proxy.faults

    def test_a_connection_that_is_closed_in_use_is_replaced(self):
        failures = [AttributeError("no socket"), TypeError("no transport")]
        execute = self.library.Redis.execute_command

        def fail_first(*arguments, **options):
            if failures:
                raise failures.pop()
            return execute(*arguments, **options)

        with mock.patch.object(self.library.Redis, "execute_command", fail_first):
            assert self.kelp.once("INCR", self.key) == 1
        assert not failures
        self.assertRaises(UnicodeEncodeError, self.kelp.set, self.key, "\ud800")

    def test_a_write_of_unknown_outcome_can_be_repeated(self):
        self.proxy.faults.append((b"INCR", lambda: setattr(self.proxy, "is_silent", True)))
        with self.assertRaises(kelp_client.OutcomeUnknownError) as caught:
            self.proxied(retry_for=0.5, socket_timeout=0.5).once("INCR", self.key)
        assert self.kelp.once("INCR", self.key, id=caught.exception.id) == 1

    def test_a_denied_repetition_leaves_the_outcome_unknown(self):
        self.proxy.answer(b"INCR", b"-INDOUBT unknown\r\n")
        self.proxy.answer(b"INCR", b"-NOPERM no longer allowed\r\n")
        self.assertRaises(kelp_client.OutcomeUnknownError, self.proxied().once, "INCR", self.key)

    def test_a_lock_is_lost_after_the_machine_has_slept(self):
        lock, read = self.kelp.lock(self.key), time.clock_gettime
        with mock.patch("time.clock_gettime", lambda clock: read(clock) + 60):
            assert not lock.held
        self.assertRaises(LockLostError, lock.release)

    def test_a_watch_refuses_a_second_reader(self):
        watch = self.proxied().watch(self.key)
        with ThreadPoolExecutor() as threads:
            first = threads.submit(watch.poll, TIMEOUT)
            until(lambda: any(b"BLOCK" in request for request in self.proxy.requests))
            self.assertRaisesRegex(KelpError, "is reading", watch.poll)
            other.set(self.key, 1)
            assert first.result() and not watch.poll()

    def test_a_lock_outlives_its_ttl_with_one_token(self):
        with self.kelp.lock(self.key, ttl=3) as lock:
            token = lock.token
            self.assertRaises(LockTimeoutError, self.kelp.lock, self.key, wait=3.2)
            assert self.kelp.get(self.key).revision > lock.token == token
        assert not lock.held and not lock.lost.is_set()
        lock.release()
        with self.kelp.lock(self.key, wait=0) as successor:
            assert successor.token > token

    def test_a_waiter_pauses_for_a_small_share_of_its_wait(self):
        pauses = []

        def longest(_shortest, pause):
            pauses.append((pause, time.monotonic() - began))
            return pause

        with self.kelp.lock(self.key), mock.patch("random.uniform", longest):
            began = time.monotonic()
            self.assertRaises(LockTimeoutError, self.kelp.lock, self.key, wait=2)
        assert pauses and all(pause <= max(0.001, waited / 20) for pause, waited in pauses)

    def test_a_lock_returns_large_integers_exactly_or_raises(self):
        large, key = 2**60 + 1, self.key
        with self.kelp.lock(key + "lock") as lock:
            assert lock.once("incrby", key, large) == large
            assert lock.once("DECR", key) == large - 1
            assert lock.once("HINCRBY", key + "hash", "field", -large) == -large
            assert lock.once("GETDEL", key) == str(large - 1)
            with self.assertRaisesRegex(KelpError, "was executed"):
                lock.once("BITFIELD", key, "INCRBY", "i64", 0, large)
            assert lock.held and other.strlen(key) == 8

    def test_a_very_long_string_is_listed_and_watched_without_its_value(self):
        watch = self.kelp.watch(self.key)
        other.setbit(self.key, 200_000_000, 1)
        [entry] = self.kelp.range(prefix=self.key)
        assert entry == next(watch) and (entry.value, entry.type) == (None, "string")
        other.delete(self.key)

    def test_each_use_of_a_lost_lock_raises(self):
        for name, *arguments in (["renew"], ["release"], ["once", "DEL", self.key]):
            lock = self.kelp.lock(self.key)
            other.set(self.key, "another holder")
            with self.assertLogs("kelp_client"):
                self.assertRaises(LockLostError, getattr(lock, name), *arguments)
            assert lock.lost.is_set() and not lock.held
            self.assertRaises(LockLostError, lock.release)
            assert other.getdel(self.key) == "another holder"

    def test_the_exception_of_a_block_comes_before_the_loss(self):
        with self.assertLogs("kelp_client"), self.assertRaises(KeyError), self.kelp.lock(self.key):
            other.delete(self.key)
            raise KeyError

    def test_a_lock_reports_its_expiry_also_while_a_renewal_hangs(self):
        unrenewed = self.kelp.lock(self.key + "unrenewed", ttl=1, keep_alive=False)
        kelp = self.proxied(socket_timeout=None)
        with self.assertRaises(LockLostError), kelp.lock(self.key, ttl=1) as lock:
            self.proxy.is_silent = True
            until(lambda: lock.lost.is_set() and unrenewed.lost.is_set())
            self.proxy.is_silent = False

    def test_a_grant_that_has_expired_before_its_reply_is_no_lock(self):
        self.proxy.faults.append((b"KELP.ONCE", lambda: until(lambda: other.setnx(self.key, 1))))
        self.assertRaises(LockTimeoutError, self.proxied().lock, self.key, ttl=0.1, wait=0)

    def test_lasting_errors_are_raised_at_once(self):
        self.proxy.answer(b"KELP.GET", b"-ERR unknown command 'KELP.GET', with args\r\n")
        self.assertRaises(kelp_client.NotKelpError, self.proxied().get, self.key)
        self.proxy.answer(b"KELP.GET", b"-NOAUTH Authentication required.\r\n")
        self.assertRaises(redis.AuthenticationError, self.proxied().get, self.key)
        self.assertRaisesRegex(redis.ResponseError, "takes a write", self.kelp.once, "GET", "a")

    def test_wrong_clients_and_arguments_are_refused(self):
        library = self.library
        wrong = plain(redis.asyncio if library is redis else redis)
        self.assertRaisesRegex(TypeError, "use kelp_client", wrap, library, wrong)
        self.assertRaisesRegex(TypeError, "pipeline", wrap, library, plain(library).pipeline())
        self.assertRaisesRegex(ValueError, "pool", self.connect, single_connection_client=True)
        self.assertRaisesRegex(ValueError, "only connection", self.connect(max_connections=1).watch)
        self.assertRaisesRegex(ValueError, "retry_for", self.connect, retry_for=600)
        self.assertRaisesRegex(ValueError, "ttl", self.kelp.lock, self.key, ttl=0)
        self.assertRaisesRegex(TypeError, "an int", self.kelp.set, self.key, 1, if_revision=2.0**60)


class AsyncioClient(BlockingClient):
    library = redis.asyncio

    def test_cancellation_releases_a_lock_and_keeps_a_watch(self):
        kelp = self.kelp.inner
        watch = self.kelp.watch(self.key + "data")

        async def hold():
            async with kelp.lock(self.key):
                asyncio.get_running_loop().call_later(0.05, asyncio.current_task().cancel)
                await anext(watch.inner)

        async def cancel_and_resume():
            with self.assertRaises(asyncio.CancelledError):
                await asyncio.create_task(hold())
            await kelp.set(self.key + "data", 1)
            async for change in kelp.watch(self.key + "data", after=watch.revision):
                return change

        assert resolve(cancel_and_resume()) == next(watch)
        assert not other.exists(self.key)

    def test_a_watch_that_a_loop_has_started_continues_in_another(self):
        before, *written = [self.kelp.set(self.key, value) for value in range(3)]
        watch = self.kelp.inner.watch(self.key, after=before)

        async def next_revision():
            async for change in watch:
                return change.revision

        assert [resolve(next_revision()) for _ in written] == written

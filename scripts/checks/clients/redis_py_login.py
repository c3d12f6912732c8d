"""Logs in with redis-py at each port that is given. The users `app` and `owner` have the password in PASSWORD."""

import os
import sys

import redis
from redis.backoff import NoBackoff
from redis.exceptions import AuthenticationError, NoPermissionError
from redis.retry import Retry


def check(found, expected, what):
    if found != expected:
        sys.exit(f"redis-py: {what} gave {found!r}, expected {expected!r}")


def refused(call, error, what):
    try:
        found = call()
    except error:
        return
    sys.exit(f"redis-py: {what} gave {found!r}, expected {error.__name__}")


def run(port, protocol):
    def connect(user, password=os.environ["PASSWORD"]):
        options = {"db": 1, "client_name": "check", "decode_responses": True, "retry": Retry(NoBackoff(), 0)}
        return redis.Redis(port=port, protocol=protocol, username=user, password=password, **options)

    app = connect("app")
    check(app.set("app:k", "v"), True, "set")
    check(app.get("app:k"), "v", "get")
    check(list(app.scan_iter()), ["app:k"], "scan")
    refused(lambda: app.get("other"), NoPermissionError, "get of another key")
    refused(app.flushall, NoPermissionError, "flushall")
    refused(connect("app", "wrong").ping, AuthenticationError, "a wrong password")

    owner = connect("owner")
    entries = [(entry["reason"], entry["object"], entry["username"]) for entry in owner.acl_log(2)]
    check(entries, [("auth", "AUTH", "app"), ("command", "flushall", "app")], "acl_log")
    rules = {"passwords": ["+first"], "categories": ["+@read"], "commands": ["+set"], "keys": ["new:*"]}
    check(owner.acl_setuser("new", enabled=True, reset=True, **rules), True, "acl_setuser")
    user = owner.acl_getuser("new")
    found = [user[field] for field in ("enabled", "passwords", "keys", "commands")]
    check(found, [True, ["1"], ["~new:*"], ["+set"]], "acl_getuser")
    check("user new on #1 ~new:* resetchannels -@all +@read +set" in owner.acl_list(), True, "acl_list")
    check(connect("new", "first").acl_whoami(), "new", "acl_whoami")
    check(owner.acl_deluser("new"), 1, "acl_deluser")


def main():
    for port in map(int, sys.argv[1:]):
        for protocol in (2, 3):
            run(port, protocol)
        print(f"redis-py {redis.__version__}: logged in on port {port}")


main()

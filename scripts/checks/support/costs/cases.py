"""Reads cases.txt, whose first lines explain its format."""

import re
from pathlib import Path
from typing import NamedTuple

from support.resp import Words

# Data commands without a case, each with the reason.
LEFT_OUT = {
    "FLUSHALL": "the same as FLUSHDB, for each database",
    "OBJECT|FREQ": "needs an eviction policy",
    "OBJECT|IDLETIME": "is an error for each key",
    "SSUBSCRIBE": "its key is a channel",
    "SUNSUBSCRIBE": "its key is a channel",
    "SPUBLISH": "its key is a channel",
}


class Case(NamedTuple):
    section: str
    before: str
    text: str
    after: str
    is_in_valkey: bool

    @property
    def command(self) -> str:
        return self.text.split()[0]

    def names(self) -> set[str]:
        """What COMMAND calls the measured command, if it is a subcommand or not."""
        return {self.command, "|".join(self.text.split()[:2])}

    def pipelines(self, numbers: list[int], values: dict[str, bytes]) -> list[list[Words]]:
        parts = [[line for line in part.split(";") if line] for part in (self.before, self.text, self.after)]
        return [[expand(line, number, values) for number in numbers for line in lines] for lines in parts]


def expand(line: str, number: int, values: dict[str, bytes]) -> Words:
    words = []
    for word in line.replace("#", f"{number:06}").replace("%", str(number)).split():
        if repeated := re.fullmatch(r"(.*)\*(\d+)", word):
            words += [f"{repeated[1]}{index}" for index in range(int(repeated[2]))]
        else:
            words.append(word)
    return [values[word[1:]] if word.startswith("@") else word for word in words]


def read_cases() -> list[Case]:
    cases, section = [], ""
    for line in Path(__file__).with_suffix(".txt").read_text().splitlines():
        if line.startswith("["):
            section = line.strip("[]")
        elif line and not line.startswith("#"):
            parts = [part.strip() for part in line.removeprefix("!").split("|")]
            before, text, after = parts if len(parts) > 1 else ["", *parts, ""]
            cases.append(Case(section, before, text, after, not line.startswith("!")))
    return cases

"""Prints what differs between two records of script.sh. The later one may only have more JSON fields."""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path

# Of these fields, only the type counts: they differ from run to run, or are sentences for people.
VARYING = re.compile(
    r"(framework|agent|container|start|request)_id|(submitted|started|finished|ended|results_expire)_ms|.*_seconds"
    r"|peak_memory_mib|last_attempt|version|summary|hints|missing"
)
# These commands report measurements, so their numbers and words vary too.
MEASURING = ("headroom ps", "headroom nodes", "headroom status")


def kind(value: object) -> type:
    return float if type(value) is int else type(value)


def json_differences(old: object, new: object, path: str, *, varies: bool) -> Iterator[str]:
    if isinstance(old, dict) and isinstance(new, dict):
        for key, value in old.items():
            if key in new:
                is_varying = varies or bool(VARYING.fullmatch(key))
                yield from json_differences(value, new[key], f"{path}.{key}", varies=is_varying)
            else:
                yield f"{path}.{key} is gone"
    elif isinstance(old, list) and isinstance(new, list):
        if len(old) != len(new) and not varies:
            yield f"{path} had {len(old)} items, and has {len(new)}"
        for index, (old_item, new_item) in enumerate(zip(old, new, strict=False)):
            yield from json_differences(old_item, new_item, f"{path}[{index}]", varies=varies)
    elif varies and (old is None or new is None):
        return
    elif kind(old) is not kind(new) or (old != new and not varies):
        yield f"{path} was {old!r}, and is {new!r}"


def differences(line: str, old: Path, new: Path) -> Iterator[str]:
    old_code, new_code = (int(step.with_suffix(".code").read_text()) for step in (old, new))
    old_text, new_text = (step.with_suffix(".out").read_text() for step in (old, new))
    if old_code != new_code:
        yield f"the exit code was {old_code}, and is {new_code}"
    if "--json" in line and old_text and new_text:
        yield from json_differences(json.loads(old_text), json.loads(new_text), "", varies=line.startswith(MEASURING))
    elif old_text != new_text:
        yield f"the output was {old_text!r}, and is {new_text!r}"


def main(old: Path, new: Path) -> None:
    steps = sorted(old.glob("*.line"))
    if not steps:
        sys.exit(f"{old} has no steps")
    for step in steps:
        line = step.read_text().strip()
        for difference in differences(line, step, new / step.name):
            print(f"{line}: {difference}")


main(Path(sys.argv[1]), Path(sys.argv[2]))

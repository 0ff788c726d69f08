"""Remembers large values by their identity, so that one that many calls share is pickled and hashed once.

To notice every change, it would have to be read for each call. A generator that reuses a value changes it before the
second call, so a value that has not changed by then is read again only at the end.
"""

import warnings
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar

MAX_REMEMBERED = 256

T = TypeVar("T")


@dataclass
class _Entry:
    store: Callable[[], Any]
    """It refers to the value, so that no other one gets its address."""
    stored: Any
    last_call: int
    has_changed: bool = False
    is_trusted: bool = False
    is_unchecked: bool = False


class StoredValues:
    def __init__(self) -> None:
        self._entries: dict[object, _Entry] = {}
        self._call = 0

    def __bool__(self) -> bool:
        return bool(self._entries)

    def __contains__(self, key: object) -> bool:
        return key in self._entries

    def next_call(self) -> None:
        """From here on, values may have changed."""
        self._call += 1

    def get(self, key: object, store: Callable[[], T], *, is_cheap: bool = False) -> T:
        """`store` gives equal results for as long as the value stays the same. What is cheap is read for each call."""
        entry = self._entries.pop(key, None) or _Entry(store, store(), self._call)
        if entry.last_call != self._call:
            entry.last_call = self._call
            if entry.is_trusted:
                entry.is_unchecked = True
            else:
                fresh = store()
                entry.has_changed |= fresh != entry.stored
                entry.is_trusted = not (entry.has_changed or is_cheap)
                entry.stored = fresh
        self._entries[key] = entry
        stored: T = entry.stored
        return stored

    def forget(self, key: object) -> None:
        self._entries.pop(key, None)

    def trim(self) -> None:
        while len(self._entries) > MAX_REMEMBERED:
            _check(self._entries.pop(next(iter(self._entries))))

    def check_all(self) -> None:
        for entry in [it for it in self._entries.values() if it.is_unchecked]:
            _check(entry)


def _check(entry: _Entry) -> None:
    if entry.is_unchecked and entry.store() != entry.stored:
        warnings.warn(
            "a large argument has changed after several calls had shared it, and later calls have got its first "
            "value; give a call a copy of what you change",
            RuntimeWarning,
            stacklevel=1,
        )

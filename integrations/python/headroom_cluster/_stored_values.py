"""Remembers large values by their identity, so that one that many calls share is pickled and hashed once.

Where values may change between calls, each is read again. That would take too long for a large array. It is read for
its second call and at the end, and between them if a sample of it has changed; from then on for each call.
"""

import math
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, TypeVar

MAX_REMEMBERED = 256
# joblib's own backend sees each change of an array up to this size.
MAX_CHEAP_BUFFER_BYTES = 1 << 20
SAMPLE_SIZE = 4096
WORD_BYTES = 8

T = TypeVar("T")


@dataclass
class _Entry:
    store: Callable[[], Any]
    """It refers to the value, so that no other one gets its address."""
    stored: Any
    last_call: int
    has_changed: bool = False
    sample: object = None
    """None: the value is read for its next call."""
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

    def get(self, key: object, value: object, store: Callable[[], T]) -> T:
        """`store` gives equal results for as long as the value stays the same."""
        entry = self._entries.pop(key, None) or _Entry(store, store(), self._call)
        if entry.last_call != self._call:
            entry.last_call = self._call
            sample = None if entry.has_changed else _sample(value)
            entry.is_unchecked = sample is not None and sample == entry.sample
            if not entry.is_unchecked:
                fresh = store()
                entry.has_changed |= fresh != entry.stored
                entry.stored = fresh
                entry.sample = sample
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


def _sample(value: object) -> object:
    """None: the whole value is to be read."""
    if type(value) in (str, bytes):
        return ()
    if type(value) is not memoryview or value.nbytes <= MAX_CHEAP_BUFFER_BYTES:
        return None
    words = value[: value.nbytes - value.nbytes % WORD_BYTES].cast("Q")
    return words[:: _stride(len(words))].tobytes()


@lru_cache
def _stride(length: int) -> int:
    """A prime, so that the sample has items of all columns of a table."""
    stride = length // SAMPLE_SIZE or 1
    while any(stride % divisor == 0 for divisor in range(2, math.isqrt(stride) + 1)):
        stride += 1
    return stride


def _check(entry: _Entry) -> None:
    if entry.is_unchecked and entry.store() != entry.stored:
        warnings.warn(
            "a large array has changed after several calls had shared it, and later calls may have got its earlier "
            "value; give a call a copy of what you change",
            RuntimeWarning,
            stacklevel=1,
        )

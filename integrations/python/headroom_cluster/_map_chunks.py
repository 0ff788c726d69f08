"""Pickles the inputs of a map, and divides them among the entries of a queue."""

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from ._pickling import IMMUTABLE, MAX_INLINE_BYTES, Packed, Packer, Reference, Row
from ._spool import SpooledObject

# A larger map puts several inputs into each entry of the queue.
MAX_MAP_ENTRIES = 10_000
MIN_STORED_BYTES = 256
# Other iterables may yield one object again and again, and change it in between.
STABLE = (list, tuple, range, itertools.repeat)


@dataclass(frozen=True)
class Part:
    """Rows that are unpickled together."""

    reference: Reference
    objects: frozenset[SpooledObject]
    has_function: bool
    """Each row begins with its function."""

    @classmethod
    def of(cls, rows: Packed, *, has_function: bool = False) -> "Part":
        return cls(rows.reference, rows.objects, has_function)


class MapChunks:
    def __init__(
        self, packer: Packer, function: Callable[..., Any], iterables: Sequence[Iterable[Any]], chunksize: int | None
    ) -> None:
        self._packer = packer
        self._callable = function
        self._chunksize = chunksize
        self.function = packer.pack(function)
        volatile = [at for at, iterable in enumerate(iterables) if not isinstance(iterable, STABLE)]
        self._inputs = [self._as_yielded(row, volatile) for row in zip(*iterables, strict=False)]
        self._size = chunksize or -(-len(self._inputs) // MAX_MAP_ENTRIES) or 1
        if self._inputs and not self.function.is_stored:
            # A function that is repeated in each entry would fill the queue.
            max_bytes = max(MAX_INLINE_BYTES * self._size // len(self._inputs), MIN_STORED_BYTES)
            self.function = packer.pack(function, max_inline_bytes=max_bytes)

    def __iter__(self) -> Iterator[tuple[int, int, list[Part]]]:
        """Each entry with the position of its first input, and the number of its inputs."""
        for first in range(0, len(self._inputs), self._size):
            chunk = self._inputs[first : first + self._size]
            rows = [it for it in chunk if isinstance(it, tuple) and (self._chunksize or _is_immutable(it))]
            if len(rows) == len(chunk):
                yield first, len(chunk), [self._pack(rows)]
            else:
                yield first, len(chunk), [it if isinstance(it, Part) else self._pack([it]) for it in chunk]

    def _as_yielded(self, row: Row, volatile: list[int]) -> Row | Part:
        if _is_immutable(row[at] for at in volatile):
            return row
        for at in volatile:
            self._packer.forget(row[at])
        return self._pack([row])

    def _pack(self, rows: list[Row]) -> Part:
        packed = self._packer.pack_rows(rows)
        if not self._packer.overlap(self.function, packed):
            return Part.of(packed)
        return Part.of(self._packer.pack_rows([(self._callable, *row) for row in rows]), has_function=True)


def _is_immutable(values: Iterable[object]) -> bool:
    return all(type(value) in IMMUTABLE for value in values)

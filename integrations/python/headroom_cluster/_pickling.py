"""Pickles calls so that what is large becomes an object of its own, which is sent once for any number of calls."""

import functools
import io
import marshal
import mmap
import operator
import os
import pickle
import random
import sys
import types
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any

import cloudpickle

from ._aliases import Contents, contents_of, group, shared
from ._classes import complete_reduction
from ._spool import Spool, SpooledObject
from ._stored_values import StoredValues

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer

MAX_INLINE_BYTES = 32 << 10
# So many buffers of a pickle, such as the data of NumPy's arrays, are objects of their own if they have this size.
MAX_BUFFERS = 64
MIN_BUFFER_BYTES = 64 << 10
SMALL = (bool, int, float, type(None))
IMMUTABLE = (*SMALL, str, bytes)
CACHED_FUNCTION = type(functools.lru_cache(int))

# A pickle or the hash of the object that has it, and the hashes of its buffers.
Reference = tuple[bytes | str, list[str]]
# The arguments of a call, perhaps behind its function.
Row = tuple[Any, ...]


@dataclass(frozen=True)
class Packed:
    """In another pickle, it stands for its value."""

    reference: Reference
    objects: frozenset[SpooledObject] = field(compare=False)
    contents: Contents = field(compare=False)
    """Those of this pickle alone."""
    inner: tuple["Packed", ...] = field(compare=False)

    @property
    def is_stored(self) -> bool:
        return isinstance(self.reference[0], str)


@dataclass(frozen=True)
class _Item:
    """In another pickle, it stands for an item of a tuple."""

    group: Packed
    position: int


@dataclass(frozen=True)
class Deferred:
    """In another pickle, it stands for a function that returns a new copy of the value."""

    packed: Packed


class _TooLarge(Exception):
    pass


class _SmallFile(io.BytesIO):
    def write(self, data: "ReadableBuffer") -> int:
        if self.tell() + memoryview(data).nbytes > MAX_INLINE_BYTES:
            raise _TooLarge
        return super().write(data)


class Packer:
    """It knows large values by their identity, so it must be told when they may have changed.

    `directory`: the folder that the workers have as their sandbox.
    """

    def __init__(self, spool: Spool, directory: Path | None) -> None:
        self._spool = spool
        self.directory = directory
        self.protects_mapped_arrays = False
        self.known = StoredValues()
        # Pickles of containers that have only constants. Listing a pickle's contents takes longer than making it.
        self._flat: weakref.WeakSet[SpooledObject] = weakref.WeakSet()

    def pack(self, value: object, *, max_inline_bytes: int = MAX_INLINE_BYTES) -> Packed:
        return self._pack(value, io.BytesIO(), max_inline_bytes)

    def pack_rows(self, rows: Sequence[Row]) -> Packed:
        """Each large member gets an object of its own, together with the members that share something with it."""
        members = {id(it): it for row in rows for it in row if type(it) not in SMALL}
        if not any(key in self.known for key in members):
            with suppress(_TooLarge):
                return self._pack(rows, _SmallFile(), MAX_INLINE_BYTES)
        parts = {key: self._pack_once(key, member) for key, member in members.items()}
        stand_ins: dict[int, object] = {}
        for keys in group({key: part.contents for key, part in parts.items()}, self._contents_of):
            if not any(parts[key].is_stored for key in keys):
                continue
            if len(keys) == 1:
                stand_ins[keys[0]] = parts[keys[0]]
                continue
            # A small member may have changed, or be another one at the same address.
            name = tuple((key, parts[key].reference[0], *parts[key].reference[1]) for key in keys)
            packed = self._pack_once(name, tuple(members[key] for key in keys))
            stand_ins.update((key, _Item(packed, position)) for position, key in enumerate(keys))
        return self.pack([tuple(stand_ins.get(id(it), it) for it in row) for row in rows])

    def overlap(self, first: Packed, second: Packed) -> bool:
        """Whether they have an object in common that a call could change."""
        return any(shared(first.contents, it.contents, self._contents_of) for it in (second, *second.inner))

    def forget(self, value: object) -> None:
        """For a value that may have changed since it was packed."""

        def forget_buffer(buffer: pickle.PickleBuffer) -> bool:
            self.known.forget(_address(buffer.raw()))
            return False

        self.known.forget(id(value))
        if self.known and type(value) not in IMMUTABLE:
            Pickler(io.BytesIO(), self, forget_buffer).dump(value)

    def _pack_once(self, key: object, value: object) -> Packed:
        packed = self.known.get(key, value, lambda: self.pack(value), lambda _: type(value) in IMMUTABLE)
        if not packed.is_stored:
            self.known.forget(key)
        self.known.trim()
        return packed

    def _contents_of(self, value: object) -> Contents:
        return self.pack(value).contents

    def _store_buffer(self, data: memoryview) -> SpooledObject:
        key = _address(data)
        if not key:
            return self._spool.add(data)
        spooled = self.known.get(key, data, lambda: self._spool.add(data), lambda it: it.equals(data))
        self.known.trim()
        return spooled

    def _pack(self, value: object, file: io.BytesIO, max_inline_bytes: int) -> Packed:
        buffers: list[SpooledObject] = []

        def stays_inside(buffer: pickle.PickleBuffer) -> bool:
            data = buffer.raw()
            if data.nbytes < MIN_BUFFER_BYTES or len(buffers) == MAX_BUFFERS:
                return True
            buffers.append(self._store_buffer(data))
            return False

        pickler = Pickler(file, self, stays_inside)
        pickler.dump(value)
        objects = {*pickler.objects, *buffers}
        hashes = [buffer.sha256 for buffer in buffers]
        inner = tuple(pickler.inner)
        if file.tell() <= max_inline_bytes:
            return Packed((file.getvalue(), hashes), frozenset(objects), contents_of(pickler), inner)
        own = self._spool.add(file.getbuffer())
        contents = {id(value): value} if own in self._flat else contents_of(pickler)
        if contents.keys() == {id(value)}:
            self._flat.add(own)
        return Packed((own.sha256, hashes), frozenset({*objects, own}), contents, inner)


def _address(data: memoryview) -> tuple[int, int] | None:
    """Of an array, which is often a temporary view of the same memory."""
    interface = getattr(data.obj, "__array_interface__", None)
    return (interface["data"][0], data.nbytes) if interface else None


class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
    def __init__(self, file: IO[bytes], packer: Packer, buffer_callback: Callable[[pickle.PickleBuffer], bool]) -> None:
        super().__init__(file, protocol=5, buffer_callback=buffer_callback)
        self.objects: set[SpooledObject] = set()
        self.inner: list[Packed] = []
        self._directory = packer.directory
        self._protects_mapped_arrays = packer.protects_mapped_arrays

    def reducer_override(self, value: Any) -> object:  # noqa: ANN401
        kind = type(value)
        if kind is Packed:
            self.objects |= value.objects
            self.inner.append(value)
            return unpack, (value.reference,)
        if kind is _Item:
            return operator.getitem, (value.group, value.position)
        if kind is Deferred:
            self.objects |= value.packed.objects
            return functools.partial, (unpack, value.packed.reference)
        if self._protects_mapped_arrays and _writes_to_file(value):
            return _read_only, (_read_only(value.view(sys.modules["numpy"].ndarray)),)
        if owner := _owner_of_global_generator(value):
            return getattr, owner
        if kind is types.CodeType:
            # This keeps the name of its file, by which a traceback gets its lines.
            return marshal.loads, (marshal.dumps(value),)
        if kind is CACHED_FUNCTION and (value.__module__ == "__main__" or "<locals>" in value.__qualname__):
            return _cached, (value.__wrapped__, value.cache_parameters())
        reduced = super().reducer_override(value)
        if issubclass(kind, type) and reduced is not NotImplemented:
            return complete_reduction(value, reduced)
        if kind is types.FunctionType and reduced is not NotImplemented and self._directory:
            file = _relative(value.__globals__.get("__file__"), self._directory)
            if file and len(reduced) == 6:
                return *reduced[:5], functools.partial(_set_state, reduced[5], file)
        return reduced


def _owner_of_global_generator(value: object) -> tuple[types.ModuleType, str] | None:
    """Functions such as `random.random` are methods of these. With a copy, every call would draw the same numbers."""
    if value is vars(random)["_inst"]:
        return random, "_inst"
    numpy_random = sys.modules.get("numpy.random.mtrand")
    if numpy_random and value is numpy_random._rand:
        return numpy_random, "_rand"
    return None


def _writes_to_file(value: Any) -> bool:  # noqa: ANN401
    numpy = sys.modules.get("numpy")
    while numpy and type(value) in (numpy.ndarray, numpy.memmap) and value.flags.writeable:
        if isinstance(value.base, mmap.mmap):
            return getattr(value, "mode", None) in ("r+", "w+")
        value = value.base
    return False


def _read_only(array: Any) -> object:  # noqa: ANN401
    array.flags.writeable = False
    return array


@functools.lru_cache(maxsize=64)
def _relative(file: str | None, directory: Path) -> str | None:
    path = file and Path(file).resolve()
    return path.relative_to(directory).as_posix() if path and path.is_relative_to(directory) else None


class WorkerFiles:
    """A worker sets both before it unpacks anything."""

    sandbox = ""
    open_object: Callable[[str], IO[bytes]]


def unpack(reference: Reference) -> Any:  # noqa: ANN401
    """Each result has memory of its own. Large buffers are copied only as far as they are changed."""
    data, hashes = reference
    buffers = []
    for sha256 in hashes:
        with WorkerFiles.open_object(sha256) as file:
            buffers.append(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY))
    if isinstance(data, bytes):
        return pickle.loads(data, buffers=buffers)
    with WorkerFiles.open_object(data) as file:
        return pickle.load(file, buffers=buffers)


def apply(names: tuple[str, ...], function: Callable[..., Any], /, *arguments: object) -> object:
    """The last arguments have these names."""
    positional = len(arguments) - len(names)
    return function(*arguments[:positional], **dict(zip(names, arguments[positional:], strict=True)))


def apply_to_copies(names: tuple[str, ...], rows: Callable[[], Sequence[Row]]) -> object:
    """`rows` is a `Deferred` with one row: a function and its arguments."""
    return apply(names, *rows()[0])


def _cached(function: Callable[..., Any], parameters: dict[str, Any]) -> Callable[..., Any]:
    cached: Callable[..., Any] = functools.lru_cache(**parameters)(function)
    return cached


def _set_state(setter: Callable[[Any, Any], None], file: str, function: types.FunctionType, state: object) -> None:
    setter(function, state)
    function.__globals__["__file__"] = os.path.join(WorkerFiles.sandbox, file)

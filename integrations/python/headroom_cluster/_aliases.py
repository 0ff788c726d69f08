"""Finds the values that refer to the same objects, such as a model and its optimizer.

Pickled apart, each would get a copy of its own, and a change through one would not reach the other.
"""

import enum
import pickle
import sys
import types
from collections.abc import Callable

# The objects of a pickle by their IDs. Having them keeps others from getting those.
Contents = dict[int, object]

CONSTANT = (str, bytes, tuple, frozenset, enum.Enum, types.CodeType, types.BuiltinFunctionType, types.ModuleType)
CODE = (type, types.FunctionType)


def contents_of(pickler: pickle.Pickler) -> Contents:
    numpy = sys.modules.get("numpy")
    constant = (*CONSTANT, numpy.dtype, numpy.generic) if numpy else CONSTANT
    memo: dict[int, tuple[int, object]] = pickler.memo.copy()
    return {key: value for key, (_, value) in memo.items() if not issubclass(type(value), constant)}


def shared(first: Contents, second: Contents, contents_of_value: Callable[[object], Contents]) -> set[int]:
    """What both have, apart from classes and functions and the attributes of those."""
    common = first.keys() & second.keys()
    code = {key: first[key] for key in common if issubclass(type(first[key]), CODE)}
    common -= code.keys()
    return common - contents_of_value(list(code.values())).keys() if common and code else common


def group(values: dict[int, Contents], contents_of_value: Callable[[object], Contents]) -> list[list[int]]:
    """The keys of the values, in groups that share nothing with each other."""
    groups = {key: [key] for key in values}
    seen: Contents = {}
    owners: dict[int, int] = {}
    # The largest comes last, so that its size costs no time.
    order = sorted(values, key=lambda key: len(values[key]))
    for key in order:
        for other in {owners[it] for it in shared(seen, values[key], contents_of_value)}:
            smaller, larger = sorted((groups[key], groups[other]), key=len)
            if smaller is not larger:
                larger += smaller
                groups.update(dict.fromkeys(smaller, larger))
        if key != order[-1]:
            seen.update(values[key])
            owners.update(dict.fromkeys(values[key], key))
    # In the order of the values, so that equal calls have equal pickles.
    members: dict[int, list[int]] = {}
    for key in values:
        members.setdefault(id(groups[key]), []).append(key)
    return list(members.values())

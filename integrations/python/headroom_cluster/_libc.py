"""The calls of Linux that a worker needs and Python lacks."""

import sys


def call_libc(name: str, *arguments: int | bytes) -> int:
    """Returns -1 if the call fails, on other systems, and in a Python that was built without `ctypes`."""
    if sys.platform != "linux":
        return -1
    try:
        import ctypes
    except ImportError:
        return -1
    return int(getattr(ctypes.pythonapi, name)(*arguments))

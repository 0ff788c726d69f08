"""The drill's map: drill_map.py WITNESS JOB CALLS writes the values of its calls to `out`.

Each call also writes a file, which a last call reads with another program and removes.
"""

import os
import socket
import subprocess
import sys
import time
from pathlib import Path

from headroom_cluster import Executor

WITNESS_HOST, WITNESS_PORT = sys.argv[1].split(":")
JOB = sys.argv[2]
CALLS = int(sys.argv[3])


def large_line(number: int) -> str:
    """Returns a value that has to pass through the store."""
    access = "outside" if os.access("/mnt/scratch", os.W_OK) else "sandbox"
    with socket.create_connection((WITNESS_HOST, int(WITNESS_PORT))) as witness:
        worker = os.environ["HEADROOM_INDEX"]
        witness.sendall(f"{JOB} {worker} {socket.gethostname()} {access}\n".encode())
        for _ in range(3):
            witness.sendall(f"{time.time()} alive\n".encode())
            time.sleep(1)
        witness.sendall(f"{time.time()} done\n".encode())
    with open(f"part{number}", "a") as part:
        part.write(str(number))
    return f"{JOB} {number} " * 20_000 + "\n"


with Executor(2, name=JOB) as executor:
    lines = list(executor.map(large_line, range(CALLS)))
    merged = executor.submit(subprocess.check_output, "cat part*; rm part*", shell=True, text=True).result()
assert merged == "".join(map(str, range(CALLS))), merged
assert not list(Path().glob("part*"))
Path("out").write_text("".join(lines))

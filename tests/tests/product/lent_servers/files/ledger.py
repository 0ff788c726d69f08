"""Writes two SQLite databases and a log without a pause, and checks what it finds of them when it starts."""

import itertools
import os
import sqlite3
from pathlib import Path


def connect(mode: str) -> sqlite3.Connection:
    database = sqlite3.connect(f"state/{mode}.db")
    assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
    # With so small a cache, the file changes in the middle of a transaction.
    database.executescript(f"""
        pragma journal_mode = {mode}; pragma synchronous = off; pragma cache_size = 2;
        create table if not exists slots (id integer primary key, step, filler);
        create index if not exists by_filler on slots (filler);
    """)
    return database


databases = [connect("delete"), connect("wal")]
with Path("state/log").open("ab", buffering=0) as log, Path("steps").open("ab", buffering=0) as output:
    done = log.tell()
    assert output.tell() - done in (0, 1)
    output.truncate(done)
    for database in databases:
        steps = database.execute("select distinct step from slots").fetchall() or [(0,)]
        assert steps in ([(done,)], [(done + 1,)]), (steps, done)
    print(f"attempt {os.environ['HEADROOM_ATTEMPT']} resumes at {done}")
    for step in itertools.count(done + 1):
        for database in databases:
            with database:
                rows = [(slot, step) for slot in range(50)]
                database.executemany("replace into slots values (?, ?, randomblob(500))", rows)
        output.write(b".")
        log.write(b".")

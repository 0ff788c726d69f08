"""Does with the Python client what `headroom run --wait` and `headroom job fetch` do, for `files.py`."""

import argparse
import sys

from headroom_cluster import Client, HeadroomError, Options


def run(words: list[str]) -> None:
    parser = argparse.ArgumentParser()
    for flag in ("--name", "--dir", "--array", "--checkpoint"):
        parser.add_argument(flag)
    for flag in ("--upload", "--output"):
        parser.add_argument(flag, action="append", default=[])
    parser.add_argument("command", nargs=argparse.REMAINDER)
    flags = parser.parse_args(words)
    options = Options(cpus=0.1, memory_mib=32, directory=flags.dir, upload=flags.upload)
    array = int(flags.array.removeprefix("0-")) + 1 if flags.array else None
    job = Client().submit(
        flags.command, options, name=flags.name, outputs=flags.output, array=array, checkpoint=flags.checkpoint
    )
    job.wait()


try:
    if sys.argv[1] == "run":
        run(sys.argv[2:])
    else:
        Client().job(sys.argv[2]).fetch(sys.argv[3])
except (HeadroomError, OSError) as error:
    sys.exit(str(error))

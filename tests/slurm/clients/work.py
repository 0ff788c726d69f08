"""The task of the clients in Python."""

import subprocess
from pathlib import Path

NUMBERS = [1, 2, 3, 4]


def square(number: int) -> int:
    script = Path(__file__).resolve().with_name("work.sh")
    return int(subprocess.check_output(["sh", str(script), str(number)]))

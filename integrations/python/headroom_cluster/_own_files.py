"""What Headroom itself keeps among a user's files."""

import tempfile
from pathlib import Path

OWN_PREFIX = ".headroom-"


def make_own_folder(purpose: str, parent: Path) -> Path:
    """Git ignores it, since its rules for the user's files do not match their copies there."""
    folder = Path(tempfile.mkdtemp(prefix=f"{OWN_PREFIX}{purpose}-", dir=parent))
    (folder / ".gitignore").write_text("*\n")
    return folder

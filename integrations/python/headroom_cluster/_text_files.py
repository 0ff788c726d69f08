"""Text files as people save them."""

import json
from pathlib import Path


def read_text(path: Path, errors: str = "strict") -> str:
    """Reads UTF-8, and the UTF-16 that Windows PowerShell writes."""
    data = path.read_bytes()
    return data.decode(json.detect_encoding(data), errors)

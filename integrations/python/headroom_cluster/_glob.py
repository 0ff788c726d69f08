"""The globs of outputs and of .gitignore files, as `headroom` reads them."""

import re

TOKEN = re.compile(r"(?<![^/])\*\*(?:/|\Z)|\[[!^]?\]?[^]]*\]|\\.|.", re.DOTALL)
WILDCARDS = {"**/": "(?:.*/)?", "**": ".+", "*": "[^/]*", "?": "[^/]"}


def is_glob(text: str) -> bool:
    return any(wildcard in text for wildcard in "*?[")


def escape(text: str) -> str:
    return re.sub(r"[][*?{},\\]", r"\\\g<0>", text)


def to_regex(glob: str) -> re.Pattern[str] | None:
    """For `fullmatch` on a path with slashes. `None`: it is no valid glob."""
    parts = []
    open_braces = 0
    for token in TOKEN.findall(glob):
        if token in WILDCARDS:
            parts.append(WILDCARDS[token])
        elif token == "{":
            open_braces += 1
            parts.append("(?:")
        elif token == "}" and open_braces:
            open_braces -= 1
            parts.append(")")
        elif token == "," and open_braces:
            parts.append("|")
        elif token.startswith("[") and len(token) > 2:
            parts.append(_character_class(token[1:-1]))
        else:
            parts.append(re.escape(token[-1]))
    try:
        return re.compile("".join(parts), re.DOTALL)
    except re.error:
        return None


def _character_class(members: str) -> str:
    negation = "^" if members[0] in "!^" else ""
    ranges = "-".join(map(re.escape, members[len(negation) :].split("-")))
    return f"[{negation}{ranges}]"

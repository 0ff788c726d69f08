"""What Git ignores in a folder."""

import json
import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from . import _glob


@dataclass(frozen=True)
class Rule:
    base: Path
    pattern: re.Pattern[str]
    is_negated: bool
    only_folders: bool


@dataclass(frozen=True)
class IgnoreRules:
    """The first rule that matches decides."""

    of_gitignore: tuple[Rule, ...] = ()
    of_exclude: tuple[Rule, ...] = ()

    @classmethod
    def of_user(cls, root: Path) -> "IgnoreRules":
        """Those for all repositories, if the folder is in one."""
        if not any((folder / ".git").exists() for folder in (root, *root.parents)):
            return cls()
        named = os.fsdecode(_git(root, "config", "--path", "core.excludesFile")).rstrip()
        usual = os.path.join(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "git/ignore")
        return cls(of_exclude=tuple(_read(root, named or usual)))

    def enter(self, folder: Path) -> "IgnoreRules":
        return IgnoreRules(
            (*_read(folder, ".gitignore"), *self.of_gitignore), (*_read(folder, ".git/info/exclude"), *self.of_exclude)
        )

    def ignores(self, path: Path, is_folder: bool) -> bool:
        text = path.as_posix()
        for rule in self.of_gitignore + self.of_exclude:
            relative = text.removeprefix(rule.base.as_posix()).lstrip("/")
            if (is_folder or not rule.only_folders) and rule.pattern.fullmatch(relative):
                return not rule.is_negated
        return False


def tracked_despite_rules(root: Path) -> list[Path]:
    """Git ignores no file that it tracks. Without Git or a repository there are none."""
    listed = _git(root, "-c", "core.fsmonitor=", "ls-files", "-z", "--cached", "--ignored", "--exclude-standard")
    return [Path(os.fsdecode(name)) for name in listed.split(b"\0") if name]


def _git(root: Path, *arguments: str) -> bytes:
    try:
        return subprocess.run(["git", *arguments], cwd=root, stdin=subprocess.DEVNULL, capture_output=True).stdout
    except OSError:
        return b""


def _read(folder: Path, name: str) -> list[Rule]:
    if not (folder / name).is_file():
        return []
    data = (folder / name).read_bytes()
    # Windows PowerShell writes UTF-16.
    lines = data.decode(json.detect_encoding(data), errors="replace").splitlines()
    return [rule for line in reversed(lines) if (rule := _parse(folder, line))]


def _parse(base: Path, line: str) -> Rule | None:
    if not line.endswith("\\ "):
        line = line.rstrip()
    if not line or line.startswith("#"):
        return None
    glob = line.removeprefix("!").removesuffix("/")
    pattern = _glob.to_regex(glob.removeprefix("/") if "/" in glob else f"**/{glob}")
    if pattern is None:
        return None
    return Rule(base, pattern, is_negated=line.startswith("!"), only_folders=line.endswith("/"))

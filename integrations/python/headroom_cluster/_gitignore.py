"""What Git ignores in a folder, and the usual files with secrets: the rules of `headroom run --dir`."""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

from . import _glob
from ._text_files import read_text

# They come last, so a `!` in any of Git's files sends them.
SIGN_IN = ("**/.config/headroom", "**/headroom/member.key", "**/headroom/python.json")
USUAL_SECRETS = (".env", ".env.*", ".ssh", ".aws", ".netrc", ".git-credentials", *SIGN_IN)


@dataclass(frozen=True)
class Rule:
    base: Path
    pattern: re.Pattern[str]
    is_negated: bool
    only_folders: bool


@dataclass(frozen=True)
class IgnoreRules:
    """The first rule that matches decides."""

    rules: tuple[Rule, ...]
    ignores_case: bool = False
    """Git's `core.ignoreCase`."""

    @classmethod
    def above(cls, root: Path) -> "IgnoreRules":
        """Those from outside of a folder. A named folder that its repository ignores is treated as in none."""
        usual = tuple(rule for line in USUAL_SECRETS if (rule := _parse(root, line, ignores_case=False)))
        top = next((folder for folder in (root, *root.parents) if is_repository(folder)), None)
        if top is None:
            return cls(usual)
        config = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
        of_user = _git_path(top, "config", "--path", "core.excludesFile") or os.path.join(config, "git/ignore")
        # In a linked working tree or a submodule, it is not in `.git`.
        exclude = _git_path(top, "rev-parse", "--git-path", "info/exclude") or ".git/info/exclude"
        ignores_case = _git(top, "config", "--bool", "core.ignoreCase").startswith(b"true")
        of_git = cls((*_read(top, exclude, ignores_case), *_read(top, of_user, ignores_case)), ignores_case)
        folder = top
        for name in root.relative_to(top).parts:
            of_git = of_git.enter(folder)
            folder /= name
            if of_git.ignores(folder, is_folder=True):
                return cls(usual)
        return cls(of_git.rules + usual, ignores_case)

    def enter(self, folder: Path) -> "IgnoreRules":
        return IgnoreRules((*_read(folder, ".gitignore", self.ignores_case), *self.rules), self.ignores_case)

    def ignores(self, path: Path, is_folder: bool) -> bool:
        text = path.as_posix()
        for rule in self.rules:
            relative = text.removeprefix(rule.base.as_posix()).lstrip("/")
            if (is_folder or not rule.only_folders) and rule.pattern.fullmatch(relative):
                return not rule.is_negated
        return False


def is_repository(folder: Path) -> bool:
    return os.path.exists(folder / ".git")


def tracked_despite_rules(root: Path) -> list[Path]:
    """Git ignores no file that it tracks. Without Git or a repository there are none."""
    rules = ["--exclude-standard", *(f"--exclude={pattern}" for pattern in USUAL_SECRETS)]
    listed = _git(root, "-c", "core.fsmonitor=", "ls-files", "-z", "--cached", "--ignored", *rules)
    return [Path(os.fsdecode(name)) for name in listed.split(b"\0") if name]


def _git_path(top: Path, *arguments: str) -> str:
    return os.fsdecode(_git(top, *arguments)).rstrip()


def _git(root: Path, *arguments: str) -> bytes:
    try:
        return subprocess.run(["git", *arguments], cwd=root, stdin=subprocess.DEVNULL, capture_output=True).stdout
    except OSError:
        return b""


def _read(folder: Path, name: str, ignores_case: bool) -> list[Rule]:
    if not (folder / name).is_file():
        return []
    # Git cannot read UTF-16, but its author means the same.
    lines = read_text(folder / name, errors="replace").splitlines()
    return [rule for line in reversed(lines) if (rule := _parse(folder, line, ignores_case))]


def _parse(base: Path, line: str, ignores_case: bool) -> Rule | None:
    if not line.endswith("\\ "):
        line = line.rstrip()
    if not line or line.startswith("#"):
        return None
    # To Git, braces are ordinary characters.
    glob = re.sub(r"\\?([{}])", r"\\\1", line.removeprefix("!").removesuffix("/"))
    pattern = _glob.to_regex(glob.removeprefix("/") if "/" in glob else f"**/{glob}")
    if pattern is None:
        return None
    if ignores_case:
        pattern = re.compile(pattern.pattern, pattern.flags | re.IGNORECASE)
    return Rule(base, pattern, is_negated=line.startswith("!"), only_folders=line.endswith("/"))

"""Builds a task's Python environment with uv, unless its user has that on this node, and prints where it is.

It runs on the node's or the image's Python, from 3.8 on, and has only the standard library.

| what may fail | what follows |
|---|---|
| a builder is killed | the kernel frees its lock, and the next one deletes what has no mark of completion |
| uv | the builders that have waited meanwhile get its message, and a later one tries again |
| the node's disk is full | the answer says so, and the node reports that the task is not at fault |
| the cache is evicted during a build | that start fails, and the next one builds again |
"""

from __future__ import annotations

import errno
import fcntl
import hashlib
import json
import os
import re
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

UV_VERSION = "0.14.0"
FAILURE_KEPT_S = 10
MAX_MESSAGE_CHARS = 3000
# A job keeps about so much of the reason for which a task has failed.
MAX_REASON_CHARS = 350
DOWNLOAD_TIMEOUT_S = 60
PROJECT_FILES = ("pyproject.toml", "setup.py", "setup.cfg", ".python-version", "uv.toml")
# uv does not read pip's settings, by which most sites name their mirror.
OF_PIP = {
    "index-url": "UV_INDEX_URL",
    "extra-index-url": "UV_EXTRA_INDEX_URL",
    "find-links": "UV_FIND_LINKS",
    "trusted-host": "UV_INSECURE_HOST",
    "no-index": "HEADROOM_NO_INDEX",
}
LINKS = r"(?m)^\s*(?:-f|--find-links)[=\s]*(\S+)"
LOCAL_URL = r"""@\s*(?:\{root:uri\}/|file:(?://)?|(?=\./))([^\s"';]+)"""
SANDBOX = "__import__('os').environ.get('MESOS_SANDBOX', '.')"


class BuildError(Exception):
    pass


def read_text(path: Path) -> str:
    # PowerShell redirects `pip freeze` as UTF-16.
    data = path.read_bytes()
    text = data.decode(json.detect_encoding(data), "replace")
    # As uv does it. The sandbox is another one for each task.
    variables = {**os.environ, "PROJECT_ROOT": ".", "PWD": "."}
    return re.sub(r"\$\{(\w+)\}", lambda found: variables.get(found[1], found[0]), text).replace("file:///./", "./")


def contents(path: Path) -> Iterator[Path]:
    inner = [path, *sorted(path.glob("**/*"))]
    return (it for it in inner if it.is_file() and not it.name.startswith(("stdout", "stderr", ".headroom")))


def local_packages(file: Path) -> Iterator[tuple[bool, Path]]:
    """The projects, archives and folders of wheels that the file names, each with whether it is editable."""
    text = read_text(file)
    if file.name == "uv.lock":
        for kind, path in re.findall(r'\b(editable|virtual|directory|path|registry) = "([^"]+)"', text):
            yield kind in ("editable", "virtual"), file.parent / path
    elif file.suffix == ".toml":
        for line in text.splitlines():
            for path in re.findall(r"""\b(?:path|url)\s*=\s*["']([^"']+)""", line):
                yield bool(re.search(r"editable\s*=\s*true", line)), file.parent / path
        links = "".join(re.findall(r"find-links\s*=\s*\[([^\]]*)", text))
        for path in re.findall(r"""["']([^"']+)""", links) + re.findall(LOCAL_URL, text):
            yield False, file.parent / path
    elif file.name not in PROJECT_FILES:
        for path in re.findall(LINKS, text):
            yield from ((False, folder / re.sub("^file:", "", path)) for folder in (file.parent, Path()))
        named = re.findall(r"(?m)^\s*(-e|--editable)?[=\s]*(?:[\w.-]+\s*@\s*)?(?:file:)?([\w./][^\s\[;#]*)", text)
        for flag, path in named:
            if flag or re.search(r"^\.|/|\.(whl|gz|zip)$", path):
                yield bool(flag), Path(path)


def sources(file: Path, seen: set[Path]) -> Iterator[Path]:
    """The files on which the environment depends. Those of an editable project stay in each task's sandbox."""
    if file.resolve() in seen or not file.is_file():
        return
    seen.add(file.resolve())
    yield file
    for name in re.findall(r"(?m)^\s*(?:-[rc]|--requirement|--constraint)[=\s]*(\S+)", read_text(file)):
        yield from sources(file.parent / name, seen)
    if file.name in PROJECT_FILES:
        # Its dependencies may be in such a file.
        for name in re.findall(r"[\w./-]+\.(?:txt|in)\b", read_text(file)):
            yield from sources(file.parent / name, seen)
    for is_editable, path in [(True, file.parent), *dict.fromkeys(local_packages(file))]:
        for name in PROJECT_FILES:
            yield from sources(path / name, seen)
        if not is_editable:
            yield from contents(path)


def settings_of_pip() -> dict[str, str]:
    import configparser

    files = configparser.RawConfigParser()
    home = Path(os.environ.get("HOME", "/"))
    files.read(["/etc/pip.conf", home / ".config/pip/pip.conf", os.environ.get("PIP_CONFIG_FILE", "")])
    settings = {}
    for option, variable in OF_PIP.items():
        value = os.environ.get("PIP_" + option.upper().replace("-", "_")) or files.get("global", option, fallback="")
        if value:
            settings[variable] = ("," if option == "find-links" else " ").join(value.split())
    return settings


def key_of(order: dict[str, Any], file: Path) -> str:
    indices = {name: value for name, value in os.environ.items() if re.match("(UV|PIP)_.*(INDEX|LINKS|PYTHON$)", name)}
    facts = [order["file"], order["python"], order["is_optional"], order["image"], sys.executable, sys.version, indices]
    digest = hashlib.sha256(json.dumps(facts, sort_keys=True).encode())
    links = {**settings_of_pip(), **os.environ}.get("UV_FIND_LINKS", "").split(",")
    for path in [*sources(file, set()), *(it for link in links if link for it in contents(Path(link)))]:
        digest.update(f"{path!a} {path.stat().st_size}".encode())
        if path.suffix in (".txt", ".in", ".toml") and b"${" in path.read_bytes():
            digest.update(read_text(path).encode())
        if path.is_absolute():
            # It is not sent anew for each task, and may be one of a site's many wheels.
            digest.update(str(path.stat().st_mtime_ns).encode())
            continue
        with path.open("rb") as content:
            while block := content.read(1 << 20):
                digest.update(block)
    return digest.hexdigest()[:20]


def download(url: str) -> tuple[str, bytes]:
    """Also returns the address after redirections."""
    from urllib import parse, request

    parts = parse.urlsplit(url)
    plain = parts._replace(netloc=parts.netloc.rpartition("@")[2]).geturl()
    logins = request.HTTPPasswordMgrWithPriorAuth()
    if parts.username:
        login = parse.unquote(parts.username), parse.unquote(parts.password or "")
        logins.add_password(None, plain, *login, is_authenticated=True)
    opener = request.build_opener(request.HTTPBasicAuthHandler(logins))
    with opener.open(plain, timeout=DOWNLOAD_TIMEOUT_S) as answer:
        return url if answer.url == plain else answer.url, answer.read()


def fetch_uv_wheel(file: Path, variables: dict[str, str]) -> bytes:
    import html
    from urllib import parse

    text = read_text(file)
    indices = re.findall(r"(?m)^\s*(?:-i|--index-url|--extra-index-url)[=\s]*(\S+)", text)
    for name in ("UV_DEFAULT_INDEX", "UV_INDEX_URL", "UV_EXTRA_INDEX_URL"):
        indices += variables.get(name, "").split()
    pages = re.findall(LINKS, text) + variables.get("UV_FIND_LINKS", "").split(",")
    pages += [index.rstrip("/") + "/uv/" for index in [*indices, "https://pypi.org/simple"]]
    libc = "(many|musl)" if "CS_GNU_LIBC_VERSION" in os.confstr_names else "musl"
    wheel = re.compile(rf"uv-{re.escape(UV_VERSION)}-\S*{libc}linux\w*_{os.uname().machine}\.whl")
    problems = []
    for page in filter(None, pages):
        try:
            if os.path.isdir(page):
                return next(it for it in Path(page).iterdir() if wheel.search(it.name)).read_bytes()
            page, listing = download(page)
            links = map(html.unescape, re.findall(r"""href=["']([^"']+)""", listing.decode(errors="replace")))
            return download(parse.urljoin(page, next(filter(wheel.search, links))))[1]
        except (OSError, ValueError, StopIteration) as error:
            problems.append(f"{re.sub('//[^/]*@', '//', page)}: {str(error) or 'it has no such wheel'}")
    advice = "name an index that the node reaches in UV_DEFAULT_INDEX"
    raise BuildError(f"cannot download uv {UV_VERSION} ({'; '.join(problems)}); {advice}")


def find_uv(directory: Path, file: Path, variables: dict[str, str]) -> str:
    import io
    import shutil
    import tempfile
    import zipfile

    own = directory / f"uv-{UV_VERSION}" / "uv"
    if installed := shutil.which("uv"):
        return installed
    if not own.exists():
        own.parent.mkdir(exist_ok=True)
        with zipfile.ZipFile(io.BytesIO(fetch_uv_wheel(file, variables))) as wheel:
            with tempfile.NamedTemporaryFile(dir=own.parent, delete=False) as program:
                shutil.copyfileobj(wheel.open(f"uv-{UV_VERSION}.data/scripts/uv"), program)
        os.chmod(program.name, 0o555)
        os.replace(program.name, own)
    return str(own)


def install(order: dict[str, Any], file: Path, venv: Path) -> None:
    import subprocess

    # The task's memory limit applies, so uv does little at once.
    defaults = {"UV_PYTHON_DOWNLOADS": "never", "UV_CONCURRENT_DOWNLOADS": "4", "UV_CONCURRENT_INSTALLS": "2"}
    variables = {**defaults, **settings_of_pip(), **os.environ}
    variables.update(UV_LINK_MODE="hardlink", UV_PROJECT_ENVIRONMENT=str(venv), VIRTUAL_ENV=str(venv), NO_COLOR="1")
    if os.environ.get("PYTHONDONTWRITEBYTECODE"):
        variables["UV_COMPILE_BYTECODE"] = "1"
    uv = [find_uv(venv.parent.parent, file, variables), "--quiet"]
    python = ["--python", order["python"]] if order["python"] else []
    no_index = ["--no-index"] if variables.get("HEADROOM_NO_INDEX", "").lower() in ("1", "true", "yes") else []
    # uv's cache takes a wheel of an index for the same as long as its name is.
    links = [*(path for _, path in local_packages(file)), *map(Path, variables.get("UV_FIND_LINKS", "").split(","))]
    refresh = ["--refresh"] if any(path.is_absolute() and path.is_dir() for path in links) else []
    if file.name == "uv.lock":
        commands = [[*uv, "sync", "--frozen", *refresh, *no_index, "--project", str(file.parent), *python]]
    else:
        commands = [[*uv, "venv", *python, str(venv)], [*uv, "pip", "install", *refresh, *no_index, "-r", str(file)]]
    for command in commands:
        done = subprocess.run(command, env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        message = done.stdout.decode(errors="replace").strip()
        if done.returncode < 0:
            raise BuildError(f"uv was killed by signal {-done.returncode}; the task may need more memory")
        if done.returncode and re.search("No interpreter found|resolved to Python", message):
            message += f"\nChoose an image that has it, such as python:{order['python'] or '3.12'}."
        if done.returncode:
            raise BuildError(message)


def relocate_editables(packages: Path) -> None:
    """Has them lead into the sandbox of whichever task imports them."""
    sandbox = os.getcwd()
    for path in [*packages.glob("*.pth"), *packages.glob("_*editable*.py")]:
        before = path.read_text(errors="surrogateescape")
        line = re.compile(rf"(?m)^{re.escape(sandbox)}(.*)$")
        after = line.sub(lambda found: f"import sys; sys.path.append({SANDBOX} + {found[1]!r})", before)
        after = after.replace(f"'{sandbox}", f"{SANDBOX} + '")
        if after != before:
            # It is a link to a file in uv's cache.
            path.unlink()
            path.write_text(after, errors="surrogateescape")


def keep_own_packages(packages: Path) -> None:
    import site

    if packages.parent.name == "python{}.{}".format(*sys.version_info):
        lines = [f"import site; site.addsitedir({path!r})\n" for path in site.getsitepackages()]
        (packages / "zz_headroom.pth").write_text("".join(lines))


def make_read_only(venv: Path) -> None:
    """Python can still add the bytecode of what it imports."""
    for folder, _, names in os.walk(venv):
        if os.path.basename(folder) == "__pycache__":
            continue
        if any(name.endswith(".py") for name in names):
            Path(folder, "__pycache__").mkdir(exist_ok=True)
        for path in [*(Path(folder, name) for name in names), Path(folder)]:
            if not path.is_symlink():
                path.chmod(path.stat().st_mode & ~0o222)


def build(order: dict[str, Any], file: Path, venv: Path) -> None:
    import shutil

    print(f"headroom: installing {file} on this node", file=sys.stderr, flush=True)
    for folder, _, _ in os.walk(venv):
        os.chmod(folder, 0o755)
    shutil.rmtree(venv, ignore_errors=True)
    install(order, file, venv)
    for packages in venv.glob("lib/*/site-packages"):
        relocate_editables(packages)
        if order["is_optional"]:
            keep_own_packages(packages)
    make_read_only(venv)


def provide(order: dict[str, Any]) -> Path:
    os.chdir(order["sandbox"])
    file = Path(order["file"])
    if not file.is_file():
        raise BuildError("the task's sandbox does not have that file")
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "headroom", "environments")
    home = Path(order["directory"] or cache, key_of(order, file))
    home.mkdir(parents=True, exist_ok=True)
    # The node trims its cache around what is locked.
    fcntl.flock(os.open(home, os.O_RDONLY), fcntl.LOCK_SH)
    venv, complete, failure = (home / name for name in ("venv", "complete", "failure"))
    with open(home / "lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if complete.exists() and (venv / "bin/python").exists():
            return venv
        if failure.exists() and 0 <= time.time() - failure.stat().st_mtime < FAILURE_KEPT_S:
            raise BuildError(failure.read_text())
        complete.unlink(missing_ok=True)
        try:
            build(order, file, venv)
        except BuildError as error:
            failure.write_text(str(error))
            raise
        complete.touch()
    return venv


def main() -> None:
    order = json.loads(sys.argv[1])
    try:
        answer = {"kind": "path", "text": str(provide(order))}
    except Exception as error:
        message = str(error)[-MAX_MESSAGE_CHARS:]
        if len(message) > MAX_REASON_CHARS and not order["is_optional"]:
            print(message, file=sys.stderr)
            ending = message[-MAX_REASON_CHARS:].split(None, 1)[-1]
            message = f"the task's stderr has the whole message, which ends: {ending}"
        # uv and Python both quote the system's words for it.
        kind = "no_space" if os.strerror(errno.ENOSPC) in str(error) else "problem"
        answer = {"kind": kind, "text": f"cannot install {order['file']}: {message}"}
    print("\n" + json.dumps(answer))


if __name__ == "__main__":
    main()

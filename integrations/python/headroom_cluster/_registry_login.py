"""The caller's `docker login` or `podman login` at the registry of an image."""

import json
import os
import shutil
import subprocess
import warnings
from pathlib import Path
from typing import Any

HUB = ("docker.io", "index.docker.io", "registry-1.docker.io")
HUB_SERVER = "https://index.docker.io/v1/"


def for_image(image: str) -> str:
    """A `config.json` with only that registry. Empty: there is no login."""
    name = image.split("://")[-1]
    first, _, rest = name.partition("/")
    is_host = rest and ("." in first or ":" in first or first == "localhost" or image.startswith(("http:", "https:")))
    hosts = (first,) if is_host and first not in HUB else HUB
    repository = (rest if is_host else name).split("@")[0].split(":")[0]
    server = HUB_SERVER if hosts == HUB else first
    for path in _files():
        try:
            login = _find(json.loads(path.read_bytes()), hosts, repository, server)
        except (OSError, ValueError, KeyError):
            # Most images need none, and the registry says so if this one does.
            continue
        if login:
            return json.dumps({"auths": {server: login}})
    return ""


def _files() -> list[Path]:
    """Docker's, and then those of containers-auth.json(5)."""
    named = os.environ.get
    paths = [Path(named("DOCKER_CONFIG") or Path.home() / ".docker", "config.json")]
    paths += [Path(path) for path in [named("REGISTRY_AUTH_FILE")] if path]
    folders = [named("XDG_RUNTIME_DIR"), named("XDG_CONFIG_HOME") or str(Path.home() / ".config")]
    return paths + [Path(folder, "containers", "auth.json") for folder in folders if folder]


def _find(config: dict[str, Any], hosts: tuple[str, ...], repository: str, server: str) -> dict[str, str]:
    def fit(key: str) -> int:
        # Podman can have a login for a part of a registry, such as `quay.io/team`.
        namespace = "" if "://" in key else key.rstrip("/").partition("/")[2]
        return len(namespace) if not namespace or f"{repository}/".startswith(f"{namespace}/") else -1

    def best(table: str) -> str:
        keys: list[str] = [key for key in config.get(table, {}) if key.split("://")[-1].split("/")[0] in hosts]
        return max(keys, key=fit, default="")

    with_helper, stored = best("credHelpers"), best("auths")
    helper = config["credHelpers"][with_helper] if with_helper else config.get("credsStore")
    login = _ask(helper, with_helper or stored or server) if helper else {}
    return login or (config["auths"][stored] if stored else {})


def _ask(helper: str, server: str) -> dict[str, str]:
    # On Windows, only this finds a helper whose name ends with `.cmd`.
    program = shutil.which(f"docker-credential-{helper}")
    if not program:
        warnings.warn(f"no login for {server}: docker-credential-{helper} is not on the PATH", stacklevel=2)
        return {}
    asked = subprocess.run([program, "get"], input=server.encode(), stdout=subprocess.PIPE, check=False)
    answer = json.loads(asked.stdout) if asked.returncode == 0 else {}
    if not answer.get("Secret"):
        return {}
    if answer["Username"] == "<token>":
        return {"identitytoken": answer["Secret"]}
    return {"username": answer["Username"], "password": answer["Secret"]}

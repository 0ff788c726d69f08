"""The caller's `docker login` at the registry of an image."""

import json
import os
import subprocess
from pathlib import Path

HUB = ("docker.io", "index.docker.io", "registry-1.docker.io")


def for_image(image: str) -> str:
    """A `config.json` with only that registry. Empty: there is no login."""
    first, _, rest = image.split("://")[-1].partition("/")
    is_host = rest and ("." in first or ":" in first or first == "localhost" or image.startswith(("http:", "https:")))
    hosts = (first,) if is_host and first not in HUB else HUB
    try:
        config = json.loads(
            Path(os.environ.get("DOCKER_CONFIG") or Path.home() / ".docker", "config.json").read_bytes()
        )
        helpers = config.get("credHelpers", {})
        for server in [*helpers, *config.get("auths", {})]:
            if server.split("://")[-1].split("/")[0] in hosts:
                helper = helpers.get(server) or config.get("credsStore")
                return json.dumps({"auths": {server: _ask(helper, server) if helper else config["auths"][server]}})
    except (OSError, ValueError, KeyError, subprocess.CalledProcessError):
        # Most images need none, and the registry says so if this one does.
        pass
    return ""


def _ask(helper: str, server: str) -> dict[str, str]:
    answer = json.loads(subprocess.check_output([f"docker-credential-{helper}", "get"], input=server.encode()))
    if answer["Username"] == "<token>":
        return {"identitytoken": answer["Secret"]}
    return {"username": answer["Username"], "password": answer["Secret"]}

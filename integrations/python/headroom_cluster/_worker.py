"""Starts a worker, as `__main__.py` of a ZIP file that also has this package and cloudpickle.

Any Python 3 has to be able to read this file, so that it can report its version.
"""

import json
import os
import shutil
import sys
import tempfile

# Among the folders of the import order, it stands for the standard library.
STANDARD_LIBRARY = "/stdlib"
# In the ZIP file, this package has a folder with the packages that must not hide those of the calls.
RELAY_PACKAGES = "relay"


def main() -> None:
    bundle, settings_json, *pipes = sys.argv
    settings = json.loads(settings_json)
    own = ".".join(map(str, sys.version_info[:2]))
    caller = settings["python"]
    if own != caller:
        sys.exit(f"the task has Python {own}, and your functions need {caller}; use Options(image='python:{caller}')")
    if not pipes:
        # Calls must not find the worker's files among theirs. An isolated task's `/tmp` is deleted when it exits.
        is_isolated = "HEADROOM_HIDDEN_PATHS" in os.environ
        own_folder = tempfile.mkdtemp(prefix=".headroom-worker-", dir="/tmp" if is_isolated else os.getcwd())
        bundle = shutil.move(bundle, own_folder)
        sys.path[0] = bundle
        sys.path.insert(1, os.path.join(bundle, "headroom_cluster", RELAY_PACKAGES))
        from headroom_cluster._relay import Relay

        Relay([sys.executable, bundle, settings_json], settings, own_folder).run()
    # Before the caller's modules can hide those of the standard library.
    from headroom_cluster import _runner

    paths = []
    library = os.path.dirname(os.__file__)
    for folder in settings["import_order"]:
        if folder == STANDARD_LIBRARY:
            paths += [library, os.path.join(library, "lib-dynload")]
        else:
            paths.append(os.path.abspath(folder))
    image_folder = os.environ.get("HEADROOM_IMAGE_WORKDIR", "")
    sys.path[1:1] = paths + ([image_folder] if image_folder.strip("/") else [])
    _runner.run(*map(int, pipes), folder=settings["folder"])


if __name__ == "__main__":
    main()

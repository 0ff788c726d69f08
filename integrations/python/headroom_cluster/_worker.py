"""Runs one chunk of calls on a node, as `__main__.py` of a ZIP file that also has the chunks and cloudpickle.

Any Python 3 has to be able to read this file, so that it can report its version.
"""

import os
import pickle
import sys
import traceback
import zipfile

RESULT = ".headroom-result"


def main() -> None:
    own = ".".join(map(str, sys.version_info[:2]))
    caller = sys.argv[1]
    if own != caller:
        sys.exit(f"the task has Python {own}, and your functions need {caller}; use Options(image='python:{caller}')")
    import cloudpickle

    sys.path.append(os.getcwd())
    # A function may change the working directory.
    with zipfile.ZipFile(sys.argv[0]) as bundle, open(RESULT, "wb") as result:
        try:
            function = pickle.loads(bundle.read("function"))
            for arguments in pickle.loads(bundle.read("chunk-" + os.environ["HEADROOM_INDEX"])):
                result.write(cloudpickle.dumps((None, function(*arguments))))
        except BaseException as error:
            text = traceback.format_exc()
            try:
                pickled = cloudpickle.dumps(error)
            except Exception:
                pickled = b""
            result.write(pickle.dumps((text, pickled)))
        # Without this end, the caller knows that calls are missing.
        result.write(pickle.dumps(None))


if __name__ == "__main__":
    main()

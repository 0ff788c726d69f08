"""Runs one chunk of calls on a node, as `__main__.py` of a ZIP file that also has the chunks and cloudpickle.

Any Python 3 has to be able to read this file, so that it can report its version.
"""

import os
import sys

RESULT = ".headroom-result"
# Among the folders in the arguments, it stands for the standard library.
STANDARD_LIBRARY = "/stdlib"
IMMUTABLE = (bool, int, float, str, bytes, type(None))


def main() -> None:
    bundle, caller, *import_order = sys.argv
    own = ".".join(map(str, sys.version_info[:2]))
    if own != caller:
        sys.exit(f"the task has Python {own}, and your functions need {caller}; use Options(image='python:{caller}')")
    # A function may change the working directory.
    paths = [os.path.abspath(bundle)]
    library = os.path.dirname(os.__file__)
    for folder in import_order:
        if folder == STANDARD_LIBRARY:
            paths += [library, os.path.join(library, "lib-dynload")]
        else:
            paths.append(os.path.abspath(folder))
    sys.path[:1] = paths
    run_chunk(bundle)


def run_chunk(bundle_path: str) -> None:
    # Not at the top: what they import would hide the caller's modules of the same names.
    import pickle
    import traceback
    import zipfile

    import cloudpickle

    with zipfile.ZipFile(bundle_path) as bundle, open(RESULT, "wb") as result:
        try:
            pickled_function = bundle.read("function")
            function = pickle.loads(pickled_function)
            shares_objects, calls = pickle.loads(bundle.read("chunk-" + os.environ["HEADROOM_INDEX"]))
            for arguments in calls:
                # The copies are made here, so that an object of many calls is sent only once for each chunk.
                if not shares_objects and len(calls) > 1:
                    function = pickle.loads(pickled_function)
                    if any(type(argument) not in IMMUTABLE for argument in arguments):
                        arguments = pickle.loads(cloudpickle.dumps(arguments))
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

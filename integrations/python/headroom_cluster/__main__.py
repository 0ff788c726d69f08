"""Signs this machine's user in with the invitation on standard input, so that no shell history keeps it."""

import sys

from . import HeadroomError, sign_in

if sys.argv[1:] != ["sign-in"]:
    sys.exit("usage: python -m headroom_cluster sign-in, and then paste what `headroom invite --person` has printed")
try:
    print("signed in as", sign_in(input("invitation: ") if sys.stdin.isatty() else sys.stdin.read()))
except HeadroomError as error:
    sys.exit(f"cannot sign in: {error}")

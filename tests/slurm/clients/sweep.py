"""scikit-learn: one point of a sweep. With arguments it prints the scores of those points instead."""

import os
import sys
from pathlib import Path

from sklearn.datasets import load_iris
from sklearn.linear_model import Ridge


def score(index: int) -> str:
    data = load_iris(return_X_y=True)
    return f"{Ridge(alpha=index).fit(*data).score(*data):.9f}\n"


if __name__ == "__main__":
    if sys.argv[1:]:
        sys.stdout.writelines(score(int(index)) for index in sys.argv[1:])
    else:
        Path("score").write_text(score(int(os.environ["HEADROOM_INDEX"])))

"""Trains an XGBoost model, and goes on from its checkpoint if there is one. The argument is the number of rounds."""

import hashlib
import sys
from pathlib import Path

import numpy
import xgboost

CHECKPOINT = Path("state/model.ubj")
ROUNDS_A_STEP = 10


def save(model: xgboost.Booster) -> None:
    """Replaces the checkpoint in one step, so that a kill never leaves half of it."""
    new = Path("new.ubj")
    model.save_model(new)
    new.replace(CHECKPOINT)


def main(rounds: int) -> None:
    rows = numpy.random.default_rng(7).random((100_000, 16))
    data = xgboost.DMatrix(rows, rows[:, 0] + rows[:, 1] * numpy.sin(20 * rows[:, 2]))
    parameters = {"tree_method": "hist", "eta": 0.02, "nthread": 1}

    model = xgboost.Booster(model_file=CHECKPOINT) if CHECKPOINT.exists() else None
    print(f"starts at round {model.num_boosted_rounds() if model else 0}")
    while model is None or model.num_boosted_rounds() < rounds:
        model = xgboost.train(parameters, data, ROUNDS_A_STEP, xgb_model=model)
        save(model)
        print(f"round {model.num_boosted_rounds()}")
    model.save_model("model.ubj")
    print(f"model {hashlib.sha256(model.save_raw()).hexdigest()[:12]}")


if __name__ == "__main__":
    main(int(sys.argv[1]))

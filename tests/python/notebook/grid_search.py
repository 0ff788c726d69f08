"""Compares 200 fits on 100 MB with joblib's loky, in alternating rounds. The last search is preempted."""

import statistics
import time
from pathlib import Path

import headroom_cluster.joblib  # noqa: F401
import joblib
import numpy
from sklearn.linear_model import RidgeClassifier
from sklearn.model_selection import GridSearchCV

ROUNDS = 3

random = numpy.random.default_rng(1)
features = random.normal(size=(125_000, 100))
labels = features[:, :5].sum(axis=1) + random.normal(size=len(features)) > 0


def search(backend: str) -> tuple[float, list[float]]:
    began = time.monotonic()
    with joblib.parallel_config(backend, n_jobs=-1):
        grid = GridSearchCV(RidgeClassifier(), {"alpha": numpy.logspace(0, 8, 40)}, cv=5, refit=False)
        scores = grid.fit(features, labels).cv_results_["mean_test_score"].tolist()
    return time.monotonic() - began, scores


def sent_mb() -> float:
    rows = [line.split() for line in Path("/proc/net/dev").read_text().splitlines()[2:]]
    return sum(int(row[9]) for row in rows if row[0] != "lo:") / 1e6


expected = search("loky")[1]
print(f"the first search, which installs scikit-learn, takes {search('headroom')[0]:.1f} s")
ratios = []
for _ in range(ROUNDS):
    own_s, scores = search("headroom")
    peer_s = search("loky")[0]
    assert scores == expected
    ratios.append(own_s / peer_s)
    print(f"{own_s:.1f} s beside {peer_s:.1f} s")
print(f"median ratio {statistics.median(ratios):.2f}; {sent_mb():.0f} MB were sent in all")
assert sent_mb() < 1.5 * features.nbytes / 1e6
print("preempt now")
own_s, scores = search("headroom")
assert scores == expected
print(f"with preemptions {own_s:.1f} s")

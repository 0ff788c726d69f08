"""dask-jobqueue: plain tasks, then a search of scikit-learn through joblib."""

import dask
import joblib
from dask_jobqueue import SLURMCluster
from distributed import Client
from sklearn.datasets import load_iris
from sklearn.model_selection import GridSearchCV
from sklearn.svm import SVC
from work import NUMBERS, square


def scores() -> list[float]:
    search = GridSearchCV(SVC(), {"C": [0.01, 0.1, 1, 10]}, cv=3)
    search.fit(*load_iris(return_X_y=True))
    return list(search.cv_results_["mean_test_score"])


def main() -> None:
    dask.config.set({"distributed.scheduler.allowed-failures": 100, "distributed.deploy.lost-worker-timeout": "7d"})
    with SLURMCluster(cores=1, memory="1GB") as cluster, Client(cluster) as client:
        cluster.scale(jobs=len(NUMBERS))
        client.wait_for_workers(2)
        squares = client.gather(client.map(square, NUMBERS))
        with joblib.parallel_config(backend="dask"):
            remote = scores()
    assert remote == scores()
    print(f"sum={sum(squares)}")


if __name__ == "__main__":
    main()

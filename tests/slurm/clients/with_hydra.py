"""Hydra: one run of a sweep that its submitit launcher starts."""

from pathlib import Path

import hydra
from omegaconf import DictConfig
from work import square


def run(config: DictConfig) -> None:
    Path(f"{config.number}.square").write_text(f"{square(config.number)}\n")


if __name__ == "__main__":
    hydra.main(version_base="1.3", config_path=None)(run)()

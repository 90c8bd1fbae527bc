"""The fixture `kastle_cluster`, and the marker `kastle` that configures it."""

from collections import ChainMap
from collections.abc import Iterator

import pytest

from kastle import Cluster, run


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line(
        "markers",
        "kastle(nodes, topics, settings, timeout): configure kastle_cluster",
    )


@pytest.fixture
def kastle_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new Kastle cluster for one test, configured by its `kastle` markers."""
    markers = list(request.node.iter_markers("kastle"))
    if any(marker.args for marker in markers):
        raise TypeError("the kastle marker accepts only keyword arguments")
    with run(**ChainMap(*(dict(marker.kwargs) for marker in markers))) as cluster:
        yield cluster

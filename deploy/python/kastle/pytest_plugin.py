"""The fixture `kastle_cluster`, and the marker `kastle` that configures it."""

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
    """A new Kastle cluster for one test, configured by the closest `kastle` marker."""
    marker = request.node.get_closest_marker("kastle", pytest.mark.kastle.mark)
    with run(*marker.args, **marker.kwargs) as cluster:
        yield cluster

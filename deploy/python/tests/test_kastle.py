"""Tests of the installed wheel. `deploy/package/tests/installed.rs` runs them."""

import subprocess
import sys
from pathlib import Path

import pytest

import kastle


def cli(cluster: kastle.Cluster, words: str) -> str:
    server = f"--bootstrap-server={cluster.bootstrap_servers}"
    command = [str(kastle.find_binary()), *words.split(), server]
    return subprocess.check_output(command, text=True)


def test_the_binary_is_a_script_of_the_environment() -> None:
    assert kastle.find_binary().samefile(Path(sys.executable).with_name("kastle"))


def test_the_default_is_one_node(kastle_cluster: kastle.Cluster) -> None:
    assert "," not in kastle_cluster.bootstrap_servers
    assert "created" in cli(kastle_cluster, "topics create orders")


@pytest.mark.kastle(nodes=3, topics=None)
@pytest.mark.kastle(topics=["orders:2"])
def test_the_markers_configure_the_cluster(kastle_cluster: kastle.Cluster) -> None:
    assert len(kastle_cluster.bootstrap_servers.split(",")) == 3
    assert "orders" in cli(kastle_cluster, "topics list")


def test_a_failed_start_reports_the_error_of_the_node() -> None:
    error = pytest.raises(kastle.StartError, match=r"(?s)exited.*num\.partitions")
    with error, kastle.run(settings={"num.partitions": "many"}):
        pass


def test_a_start_times_out() -> None:
    with pytest.raises(kastle.StartError, match="not ready"), kastle.run(timeout=0):
        pass


@pytest.mark.parametrize("topics", ["orders", {"orders": 3}])
def test_topics_must_be_a_list(topics: str) -> None:
    with pytest.raises(TypeError, match="list"), kastle.run(topics=topics):
        pass


def test_data_is_deleted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    with kastle.run():
        assert list(tmp_path.iterdir())
    assert not list(tmp_path.iterdir())


def test_a_log_larger_than_a_pipe_does_not_block_the_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    noisy = tmp_path / "noisy"
    noisy.write_text(f'#!/bin/sh\nseq 200000 >&2\nexec "{kastle.find_binary()}" "$@"\n')
    noisy.chmod(0o755)
    monkeypatch.setattr(kastle, "find_binary", lambda: noisy)
    with kastle.run():
        pass
    assert "\n200000\n" in capsys.readouterr().err

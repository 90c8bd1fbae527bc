"""Produces and consumes a record through a randomly mapped port."""

from collections.abc import Iterator

import pytest
from confluent_kafka import Consumer, Producer
from testcontainers.core.container import DockerContainer
from testcontainers.core.wait_strategies import LogMessageWaitStrategy


@pytest.fixture
def bootstrap_servers() -> Iterator[str]:
    env = {"KASTLE_ADVERTISED_LISTENERS_FILE": "/tmp/advertised"}
    with DockerContainer("kastle:latest", env=env, ports=[9092]) as node:
        address = f"{node.get_container_host_ip()}:{node.get_exposed_port(9092)}"
        node.copy_into_container(f"PLAINTEXT://{address}\n".encode(), "/tmp/advertised")
        LogMessageWaitStrategy("kastle node 1 serves").wait_until_ready(node)
        yield address


def test_an_order_is_delivered(bootstrap_servers: str) -> None:
    config = {"bootstrap.servers": bootstrap_servers}
    producer = Producer({**config})
    producer.produce("orders", b"1 book")
    assert producer.flush(60) == 0

    consumer = Consumer({**config, "group.id": "shop", "auto.offset.reset": "earliest"})
    consumer.subscribe(["orders"])
    message = consumer.poll(60)
    consumer.close()
    assert message is not None
    assert message.value() == b"1 book"

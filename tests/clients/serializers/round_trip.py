"""Produces the records in the JSON list on stdin, and prints them as it consumes them.

Usage: round_trip.py BOOTSTRAP CA USER PASSWORD
A record has a topic, and a payload and a schema ID header in hexadecimal.
"""

import json
import sys
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition

HEADER = "__value_schema_id"
TIMEOUT_SECONDS = 60

bootstrap, ca_file, user, password = sys.argv[1:]
config: dict[str, Any] = {
    "bootstrap.servers": bootstrap,
    "security.protocol": "SASL_SSL",
    "ssl.ca.location": ca_file,
    "sasl.mechanism": "SCRAM-SHA-256",
    "sasl.username": user,
    "sasl.password": password,
}
records = json.load(sys.stdin)

producer = Producer(config | {"enable.idempotence": True})
reports: list[Any] = []
for index, record in enumerate(records):
    producer.produce(
        record["topic"],
        key=str(index),
        value=bytes.fromhex(record["payload"]),
        headers={HEADER: bytes.fromhex(record["header"])} if record["header"] else {},
        on_delivery=lambda _, message: reports.append(message),
    )
assert producer.flush(TIMEOUT_SECONDS) == 0, "the brokers did not respond"
offsets: dict[str, int] = {}
for report in reports:
    assert not report.error(), f"{report.topic()}: {report.error()}"
    offsets.setdefault(report.topic(), report.offset())

consumer = Consumer(config | {"group.id": "shop", "enable.auto.commit": False})
consumer.assign([TopicPartition(topic, 0, first) for topic, first in offsets.items()])
consumed: list[object] = [None] * len(records)
for _ in records:
    message: Any = consumer.poll(TIMEOUT_SECONDS)
    assert message is not None and not message.error(), message and message.error()
    header = dict(message.headers() or []).get(HEADER, b"")
    consumed[int(message.key())] = {
        "payload": message.value().hex(),
        "header": header.hex(),
    }
consumer.close()
json.dump(consumed, sys.stdout)

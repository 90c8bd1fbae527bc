"""kafka-python as a group member or as a producer.

Usage: kafka_python_member.py member BOOTSTRAP GROUP TOPIC eager|cooperative [INSTANCE]
       kafka_python_member.py produce BOOTSTRAP TOPIC PARTITIONS
"""

import sys
from collections.abc import Iterable

from kafka import ConsumerRebalanceListener, KafkaConsumer, KafkaProducer, TopicPartition, errors
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.coordinator.assignors.range import RangePartitionAssignor

from member import produce, run_member

STYLES = {"eager": RangePartitionAssignor, "cooperative": CooperativeStickyAssignor}
REBALANCE_ERRORS = (errors.CommitFailedError, errors.RebalanceInProgressError, errors.IllegalGenerationError,
                    errors.UnknownMemberIdError)


class AssignedPartitions(ConsumerRebalanceListener):
    """Collects the partitions that must start at their committed offsets.

    kafka-python 3.0 discards an assignment that arrives between two polls, and keeps the position of each partition that it
    then gets again. If another member had that partition meanwhile, the next commit lowers its offset, on Kafka too.
    """

    def __init__(self) -> None:
        self.partitions: set[TopicPartition] = set()

    def on_partitions_assigned(self, assigned: Iterable[TopicPartition]) -> None:
        self.partitions.update(assigned)

    def on_partitions_revoked(self, revoked: Iterable[TopicPartition]) -> None:
        self.partitions.difference_update(revoked)


def member(bootstrap, group, topic, style, instance=None):
    consumer = KafkaConsumer(
        bootstrap_servers=bootstrap.split(","), group_id=group, group_instance_id=instance,
        partition_assignment_strategy=[STYLES[style]], auto_offset_reset="earliest", enable_auto_commit=False,
        session_timeout_ms=6000, heartbeat_interval_ms=500)
    assigned = AssignedPartitions()
    consumer.subscribe([topic], listener=assigned)
    # The member itself may answer with the OffsetFetch response that an earlier poll has not waited for.
    offsets = KafkaConsumer(bootstrap_servers=bootstrap.split(","), group_id=group, enable_auto_commit=False)
    # Without the topic's metadata, the first member assigns no partitions and rejoins once it has them. kafka-python 3.0
    # never completes that second join if a poll times out during its SyncGroup.
    consumer.partitions_for_topic(topic)

    def poll():
        batches = consumer.poll(timeout_ms=200, max_records=500)
        while assigned.partitions:
            partition = assigned.partitions.pop()
            batches.pop(partition, None)
            consumer.seek(partition, offsets.committed(partition) or 0)
        return [(record.partition, record.offset, record.value) for batch in batches.values() for record in batch]

    owned = lambda: sorted(it.partition for it in consumer.assignment())
    run_member(poll, owned, consumer.commit, lambda error: isinstance(error, REBALANCE_ERRORS))
    consumer.close()
    offsets.close()


def write(bootstrap, topic, partitions):
    producer = KafkaProducer(bootstrap_servers=bootstrap.split(","), linger_ms=5)
    sent = []

    def flush():
        producer.flush()
        for future in sent:
            future.get(0)
        sent.clear()

    produce(lambda partition, value: sent.append(producer.send(topic, value, partition=partition)), flush, int(partitions))


if __name__ == "__main__":
    {"member": member, "produce": write}[sys.argv[1]](*sys.argv[2:])

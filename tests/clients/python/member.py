"""The member and producer loops that the Python clients share, and their line protocol.

tests/clients/src/checker.rs reads these lines:
  owns PARTITION...               the member's current assignment
  seen PARTITION OFFSET VALUE     a consumed record, printed before it is committed
  committed PARTITION OFFSET      a commit that the coordinator acknowledged
  late REASON                     a commit failed because of a rebalance; the new owner consumes the records again
  written COUNT                   the total number of records that a producer got acknowledged
The program exits when its stdin is closed.
"""

import sys
import threading


def report(*fields):
    print(*fields)


def input_ended():
    """Returns an event that is set when stdin is closed."""
    ended = threading.Event()

    def wait():
        sys.stdin.read()
        ended.set()

    threading.Thread(target=wait, daemon=True).start()
    return ended


def run_member(poll, owned, commit, is_rebalance_error):
    """Consumes and commits until stdin is closed. `poll` returns records as (partition, offset, value)."""
    ended, reported, must_commit = input_ended(), None, False
    while not ended.is_set():
        records = poll()
        if owned() != reported:
            reported = owned()
            report("owns", *reported)
        for partition, offset, value in records:
            report("seen", partition, offset, value.decode())
        # Reported before the commit, so that a kill between the two does not look like a lost record.
        sys.stdout.flush()
        # A cooperative member keeps its partitions after a failed commit, and may get no further record.
        must_commit = must_commit or bool(records)
        if not must_commit:
            continue
        try:
            commit()
            must_commit = False
            for partition, offset in {partition: offset for partition, offset, _ in records}.items():
                report("committed", partition, offset + 1)
        except Exception as error:
            if not is_rebalance_error(error):
                raise
            report("late", type(error).__name__)
        sys.stdout.flush()


def produce(send, flush, partitions):
    """Reads counts from stdin and produces that many consecutive numbers for each."""
    written = 0
    for line in sys.stdin:
        for number in range(written, written + int(line)):
            send(number % partitions, str(number).encode())
        flush()
        written += int(line)
        report("written", written)
        sys.stdout.flush()

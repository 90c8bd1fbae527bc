//! Consumer groups are tested through the shard, in `groups/tests/consumer.rs`.

//! Checks that a partition takes at most 300 bytes of memory, so that a million fit, and that a failed
//! broker's leaders move without copying the image. Uses 100,000 partitions, in a separate test binary because of the
//! counting allocator.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicIsize, Ordering};

use kastle_metadata::{Image, MetadataDelta};
use model::{NodeId, Offset, Uuid};
use record_schemas::metadata::{MetadataRecord, PartitionChangeRecord, PartitionRecord, TopicRecord};

/// An allocator that counts the live bytes.
struct CountingAllocator;

static LIVE_BYTES: AtomicIsize = AtomicIsize::new(0);
/// All bytes ever allocated, as a measure of work.
static ALLOCATED: AtomicIsize = AtomicIsize::new(0);

// SAFETY: every call is forwarded unchanged to the system allocator.
#[expect(unsafe_code, reason = "only a global allocator can count allocations")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE_BYTES.fetch_add(rounded(layout), Ordering::Relaxed);
        ALLOCATED.fetch_add(rounded(layout), Ordering::Relaxed);
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE_BYTES.fetch_sub(rounded(layout), Ordering::Relaxed);
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// Allocators round sizes up to a multiple of 16 bytes.
fn rounded(layout: Layout) -> isize {
    layout.size().next_multiple_of(16) as isize
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const BROKERS: i32 = 10;
const PARTITIONS_PER_TOPIC: i32 = 10;
const TOPICS: i32 = 10_000;

fn replay(image: &mut Image, record: MetadataRecord, changes: &mut MetadataDelta) {
    image.replay(Offset::ZERO, &record, changes).expect("a valid record");
}

/// Builds 10,000 topics with ten partitions each, three replicas per partition, and one directory per broker.
fn large_image() -> Image {
    let mut image = Image::default();
    for topic in 0..TOPICS {
        // Spread the ids like random ones.
        let topic_id =
            Uuid::from_u128((topic as u128 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835));
        let name = format!("orders.region-{topic}");
        replay(
            &mut image,
            TopicRecord { name, topic_id, origin: None }.into(),
            &mut MetadataDelta::default(),
        );
        for partition_id in 0..PARTITIONS_PER_TOPIC {
            let replicas: Vec<i32> =
                (0..3).map(|position| (topic + partition_id + position) % BROKERS).collect();
            let record = PartitionRecord {
                partition_id,
                topic_id,
                leader: replicas[0],
                isr: replicas.clone(),
                directories: replicas.iter().map(|id| Uuid::from_u128(1000 + *id as u128)).collect(),
                replicas,
                leader_epoch: 0,
                partition_epoch: 0,
                ..PartitionRecord::default()
            };
            replay(&mut image, record.into(), &mut MetadataDelta::default());
        }
    }
    image
}

#[test]
fn a_partition_takes_at_most_300_bytes_and_failover_allocates_little() {
    let before = LIVE_BYTES.load(Ordering::Relaxed);
    let mut image = large_image();
    let used = LIVE_BYTES.load(Ordering::Relaxed) - before;
    let partitions = image.partition_count() as isize;
    println!("{} bytes per partition", used / partitions);
    assert!(used / partitions <= 300, "{} bytes per partition", used / partitions);

    let broker = NodeId::new(3);
    let led: Vec<_> = image
        .partitions_on(broker)
        .filter(|(_, _, partition)| partition.leader == Some(broker))
        .map(|(topic, index, partition)| (topic.id, index, partition.isr[1]))
        .collect();
    assert_eq!(led.len() as isize, partitions / BROKERS as isize);

    let before = ALLOCATED.load(Ordering::Relaxed);
    let copy = image.clone();
    let mut changes = MetadataDelta::default();
    for (topic_id, index, next) in led {
        let record = PartitionChangeRecord {
            partition_id: index.get(),
            topic_id,
            leader: next.get(),
            ..PartitionChangeRecord::default()
        };
        replay(&mut image, record.into(), &mut changes);
    }
    // The image shares its unchanged parts with the copy. A deep copy alone would take 3 KB per change.
    let per_change = (ALLOCATED.load(Ordering::Relaxed) - before) / 10_000;
    println!("{per_change} bytes allocated per leader change");
    assert!(per_change <= 2 << 10, "{per_change} bytes allocated per leader change");
    assert_eq!(copy.partitions_on(broker).filter(|(_, _, p)| p.leader == Some(broker)).count(), 10_000);
    assert_eq!(changes.partitions.len(), 10_000);
}

//! The script commands for consumer groups.
//!
//! ```text
//!   topics t:3 u:2@x,y         sets all topics, with partition counts and racks; until then, topics exist
//!                              as soon as an offset is committed for them
//!   hb a                       a heartbeat in the current epoch of `a`; a full request in epoch 0
//!     v0 id=m epoch=3 topics=t,u regex=[tu] instance=i rack=x assignor=range rebalance=5000
//!     own                      reports the last assignment as owned; own=t0,t1 reports those partitions
//!     leave | away             leaves permanently or temporarily
//!   > a hb NONE a epoch=1 t0,t1
//!   log                        prints the records since the last `log`
//! ```

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use model::{ErrorCode, TopicId, Uuid};
use wire::messages::consumer_group_describe_response::{Assignment, DescribedGroup};
use wire::messages::consumer_group_heartbeat_request::TopicPartitions;
use wire::messages::*;

use crate::groups::cluster::{ClusterView, DeletedTopicState, TopicSummary};
use crate::groups::consumer::{
    CurrentAssignment, LiveConsumerGroup, MemberState, OwnedPartitions, PartitionSet, consumer_protocol,
    member,
};
use crate::groups::record::{ConsumerGroupRecord, GroupRecord};
use crate::groups::testing::{CommandArgs, GroupHarness, SimulatedClient, label, share, streams};

/// The cluster metadata of a test.
#[derive(Clone, Debug, Default)]
pub struct TestCluster {
    pub version: u64,
    /// Whether the features for consumer, share and streams groups are disabled.
    pub is_old: bool,
    topics: BTreeMap<String, (TopicId, Vec<Vec<String>>)>,
    pub configs: BTreeMap<String, String>,
    /// The deleted topics that are not erased, oldest first.
    pub deleted: Vec<(String, TopicId, DeletedTopicState)>,
}

impl TestCluster {
    /// Adds a topic with one partition for each entry of `racks`.
    pub fn put(&mut self, name: &str, id: TopicId, racks: &[&str]) {
        let split = |racks: &&str| -> Vec<String> {
            racks.split(',').filter(|rack| !rack.is_empty()).map(str::to_owned).collect()
        };
        self.topics.insert(name.to_owned(), (id, racks.iter().map(split).collect()));
        self.version += 1;
    }

    /// Deletes a topic.
    pub fn delete(&mut self, name: &str) {
        self.topics.remove(name);
        self.version += 1;
    }
}

impl ClusterView for TestCluster {
    fn version(&self) -> u64 {
        self.version
    }

    fn topic_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(self.topics.keys().map(String::as_str))
    }

    fn topic(&self, name: &str) -> Option<TopicSummary> {
        let (id, racks) = self.topics.get(name)?;
        Some(TopicSummary { id: *id, partitions: i32::try_from(racks.len()).expect("few") })
    }

    fn topic_name(&self, id: TopicId) -> Option<&str> {
        self.topics.iter().find(|(_, topic)| topic.0 == id).map(|(name, _)| name.as_str())
    }

    fn deleted_topic(&self, id: TopicId) -> Option<DeletedTopicState> {
        self.deleted.iter().find(|topic| topic.1 == id).map(|topic| topic.2)
    }

    fn last_deleted_id(&self, name: &str) -> Option<TopicId> {
        self.deleted.iter().rfind(|topic| topic.0 == name).map(|topic| topic.1)
    }

    fn racks(&self, id: TopicId, partition: i32) -> Vec<&str> {
        let topic = self.topics.values().find(|topic| topic.0 == id);
        let racks = topic.and_then(|topic| topic.1.get(usize::try_from(partition).ok()?));
        racks.into_iter().flatten().map(String::as_str).collect()
    }

    fn has_consumer_protocol(&self) -> bool {
        !self.is_old
    }

    fn has_share_groups(&self) -> bool {
        !self.is_old
    }

    fn has_streams_groups(&self) -> bool {
        !self.is_old
    }

    fn group_config_str(&self, _: &str, key: &str) -> Option<&str> {
        self.configs.get(key).map(String::as_str)
    }
}

/// A client named `rtt600` has a round trip of 600 ms.
pub fn round_trip(client: &str) -> Option<Duration> {
    client.strip_prefix("rtt")?.parse().ok().map(Duration::from_millis)
}

/// Returns a topic ID that contains the name, so that tests can print it.
pub fn id_of(name: &str) -> TopicId {
    let mut bytes = [0; 16];
    bytes[..name.len()].copy_from_slice(name.as_bytes());
    Uuid::from_bytes(bytes)
}

pub(crate) fn name_of(id: TopicId) -> String {
    let bytes = id.as_bytes().iter().copied().filter(|byte| *byte != 0).collect();
    String::from_utf8(bytes).expect("topic IDs contain names")
}

/// Asserts the invariants of a consumer group that replaying its records does not check.
pub fn check(live: &LiveConsumerGroup) {
    let group = live.group();
    let mut owners: BTreeMap<(TopicId, i32), &str> = BTreeMap::new();
    for (id, _) in group.members() {
        let current = group.current(id);
        for topic_partition in current.owned_partitions() {
            let other = owners.insert(topic_partition, id);
            assert_eq!(other, None, "{topic_partition:?} has two owners, {id} is one");
            assert_eq!(
                group.owner(topic_partition.0, topic_partition.1),
                Some(id),
                "the owner index is wrong"
            );
        }
        assert!(current.epoch <= group.epoch(), "{id} is ahead of its group");
        if current.is_reconciled_to(group.target_epoch()) {
            let has = |(topic, owned): (&TopicId, &BTreeMap<i32, i32>)| {
                let target = group.target_of(id).and_then(|target| target.get(topic));
                target.is_some_and(|target| owned.keys().all(|partition| target.contains(partition)))
            };
            assert!(
                current.assigned.iter().all(has),
                "{id} is stable, but owns partitions outside its target"
            );
        }
        assert!(
            current.revoking.is_empty() || current.state == MemberState::UnrevokedPartitions,
            "{id} has partitions pending revocation in the wrong state"
        );
    }
    assert!(group.target_epoch() <= group.epoch(), "the target epoch is above the group epoch");
}

impl GroupHarness {
    /// Creates the topics of a commit, unless the script has set topics explicitly.
    pub fn imply_topics(&mut self, committed: &[offset_commit_request::OffsetCommitRequestTopic]) {
        if self.topics.version > 0 {
            return;
        }
        for topic in committed {
            self.topics.put(&topic.name, id_of(&topic.name), &[""]);
        }
        self.topics.version = 0;
        self.shard.set_cluster(Arc::new(self.topics.clone()));
    }

    /// Recreates a topic with a new ID.
    pub fn remake(&mut self, name: &str) {
        self.topics.put(name, id_of(&format!("{name}'")), &[""]);
        self.shard.set_cluster(Arc::new(self.topics.clone()));
    }

    pub fn change_topics(&mut self, words: &[&str]) {
        let version = self.topics.version + 1;
        let (configs, is_old) = (self.topics.configs.clone(), self.topics.is_old);
        let mut topics = TestCluster { configs, is_old, ..TestCluster::default() };
        for word in words {
            let (name, args) = word.split_once(':').expect("a topic and its partitions");
            let (count, racks) = args.split_once('@').unwrap_or((args, ""));
            topics.put(name, id_of(name), &vec![racks; count.parse().expect("a count")]);
        }
        topics.version = version;
        self.topics = topics;
        self.shard.set_cluster(Arc::new(self.topics.clone()));
    }

    pub(crate) fn heartbeat(
        &self,
        client: &str,
        args: &CommandArgs<'_>,
    ) -> (i16, ConsumerGroupHeartbeatRequest) {
        let has = |flag: &str| args.0.contains(&flag);
        let version = args.version(1);
        let client_state = self.clients.get(client).cloned().unwrap_or_default();
        let own_id = if version == 0 { StrBytes::default() } else { text(client) };
        let current = if client_state.member.is_empty() { own_id } else { client_state.member };
        let epoch = match (has("leave"), has("away")) {
            (true, _) => -1,
            (_, true) => -2,
            _ => args.number("epoch", client_state.generation),
        };
        let (joins, regex) = (epoch == 0, args.value("regex"));
        let names = args.value("topics").or((joins && regex.is_none()).then_some("t"));
        let names = names.map(|names| names.split(',').filter(|name| !name.is_empty()).map(topic).collect());
        let owned = match args.value("own") {
            Some(owned) => Some(parse(owned)),
            None if joins && !has("null") => Some(Vec::new()),
            None if has("own") => Some(self.owned.get(client).cloned().unwrap_or_default()),
            None => None,
        };
        let owned = owned.map(|owned| {
            let topics = owned.into_iter().map(|(id, partitions)| {
                TopicPartitions::default().with_topic_id(to_wire_uuid(id)).with_partitions(partitions)
            });
            topics.collect()
        });
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&self.group)))
            .with_member_id(args.value("id").map_or(current, text))
            .with_member_epoch(epoch)
            .with_instance_id(args.value("instance").map(text))
            .with_rack_id(args.value("rack").map(text))
            .with_rebalance_timeout_ms(args.number("rebalance", if joins { 60_000 } else { -1 }))
            .with_subscribed_topic_names(names)
            .with_subscribed_topic_regex(regex.map(text))
            .with_server_assignor(args.value("assignor").map(text))
            .with_topic_partitions(owned);
        (version, request)
    }

    pub(crate) fn on_consumer_heartbeat(&mut self, client: &str, response: &ConsumerGroupHeartbeatResponse) {
        let client_state = self.clients.entry(client.to_owned()).or_default();
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None if response.member_epoch < 0 => {
                *client_state = SimulatedClient::default();
                self.owned.remove(client);
            }
            ErrorCode::None => {
                client_state.member = response.member_id.clone().unwrap_or_default();
                client_state.generation = response.member_epoch;
                if let Some(assignment) = &response.assignment {
                    let owned = assignment.topic_partitions.iter();
                    let owned = owned.map(|topic| (from_wire_uuid(topic.topic_id), topic.partitions.clone()));
                    self.owned.insert(client.to_owned(), owned.collect());
                }
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                client_state.generation = 0;
                self.owned.remove(client);
            }
            _ => {}
        }
    }

    pub(crate) fn format_heartbeat(&self, response: &ConsumerGroupHeartbeatResponse) -> String {
        let code = ErrorCode::from_code(response.error_code);
        if response.error_code != 0 {
            return format!("hb {code}");
        }
        let member = label(response.member_id.as_ref().unwrap_or(&StrBytes::default()));
        let assignment = response.assignment.as_ref().map(|assignment| {
            let topics = assignment.topic_partitions.iter();
            let topics = topics.map(|topic| (from_wire_uuid(topic.topic_id), topic.partitions.clone()));
            format!(" [{}]", format_partitions(topics))
        });
        format!("hb {code} {member} epoch={}{}", response.member_epoch, assignment.unwrap_or_default())
    }

    pub(crate) fn format_described(&self, group: &DescribedGroup) -> String {
        let code = ErrorCode::from_code(group.error_code);
        if group.error_code != 0 {
            let message = group.error_message.as_ref().map_or("", StrBytes::as_str);
            return format!("group {code} {message}");
        }
        let formatted = |assignment: &Assignment| {
            let topics = assignment.topic_partitions.iter();
            format_partitions(topics.map(|topic| (from_wire_uuid(topic.topic_id), topic.partitions.clone())))
        };
        let members = group.members.iter().map(|member| {
            let kind = ["classic", "consumer"][usize::try_from(member.member_type).expect("one of two")];
            let (id, epoch) = (label(&member.member_id), member.member_epoch);
            format!(
                " {id}@{epoch} {kind} [{}]->[{}]",
                formatted(&member.assignment),
                formatted(&member.target_assignment)
            )
        });
        let (state, assignor) = (group.group_state.as_str(), group.assignor_name.as_str());
        let head =
            format!("group {code} {state} {}/{} {assignor}", group.assignment_epoch, group.group_epoch);
        head + &members.collect::<String>()
    }

    /// Serializes a classic consumer's subscription and owned partitions.
    pub(crate) fn subscription(&self, client: &str, args: &CommandArgs<'_>) -> Bytes {
        let names: Vec<&str> = args.value("topics").unwrap_or("t").split(',').collect();
        let mut out = vec![0, 1];
        put_count(&mut out, names.len());
        names.iter().for_each(|name| put_text(&mut out, name));
        out.extend_from_slice(&(-1_i32).to_be_bytes());
        let owned = self.owned.get(client).filter(|_| args.0.contains(&"own")).cloned().unwrap_or_default();
        put_count(&mut out, owned.len());
        for (id, partitions) in owned {
            put_text(&mut out, &name_of(id));
            put_count(&mut out, partitions.len());
            partitions.iter().for_each(|partition| out.extend_from_slice(&partition.to_be_bytes()));
        }
        Bytes::from(out)
    }

    /// Serializes an assignment: `[t0,t1]` in the consumer format, or any other text as is.
    pub(crate) fn serialize_assignment(&self, text: &str) -> Bytes {
        let Some(list) = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')) else {
            return Bytes::copy_from_slice(text.as_bytes());
        };
        let mut parts = PartitionSet::new();
        for (id, partitions) in parse(list) {
            parts.entry(id).or_default().extend(partitions);
        }
        let topics = parts.iter().map(|(id, owned)| (id, owned.clone()));
        consumer_protocol::serialize_assignment(&self.topics, 1, topics).into()
    }

    fn parse_assignment(&self, bytes: &[u8]) -> Option<PartitionSet> {
        consumer_protocol::parse_assignment(&self.topics, bytes).ok().flatten().filter(|_| !bytes.is_empty())
    }

    pub(crate) fn format_assignment(&self, bytes: &[u8]) -> String {
        match self.parse_assignment(bytes) {
            Some(parts) => format_partition_set(&parts),
            None => String::from_utf8_lossy(bytes).into_owned(),
        }
    }

    pub(crate) fn on_assignment(&mut self, client: &str, bytes: &[u8]) {
        if let Some(parts) = self.parse_assignment(bytes) {
            let owned = parts.into_iter().map(|(id, partitions)| (id, partitions.into_iter().collect()));
            self.owned.insert(client.to_owned(), owned.collect());
        }
    }

    pub fn print_log(&mut self) {
        for record in &self.log.records[self.printed..] {
            let entry = GroupRecord::decode(
                &record.key,
                record.value.as_deref(),
                0,
                &crate::groups::offsets::CommittedOffsets::default(),
            )
            .expect("the shard wrote this record");
            self.transcript.push(format!("> {}", format_record(&entry)));
        }
        self.printed = self.log.records.len();
    }
}

fn format_record(entry: &GroupRecord) -> String {
    use ConsumerGroupRecord as E;
    let entry = match entry {
        GroupRecord::Classic(_, value) => {
            let Some(value) = value else { return "classic -".to_owned() };
            let members = value.members.iter().map(|member| label(&text(&member.member_id)));
            let members = members.collect::<Vec<_>>().join(",");
            return format!("classic {} [{members}]", value.generation);
        }
        GroupRecord::Consumer(_, entry) => entry,
        GroupRecord::Share(_, entry) => return share::format_record(entry),
        GroupRecord::Streams(_, entry) => return streams::format_record(entry),
        GroupRecord::Trashed(key, value) => {
            let offset = value.as_ref().map_or("-".to_owned(), |value| value.offset.to_string());
            return format!("trashed {}-{} {offset}", name_of(key.topic), key.partition);
        }
        GroupRecord::Offset(key, value) => {
            let offset = value.as_ref().map_or("-".to_owned(), |value| value.offset.to_string());
            return format!("offset {}-{} {offset}", key.topic, key.partition);
        }
    };
    let none = || "-".to_owned();
    let id = |id: &str| label(&text(id));
    match entry {
        E::Group(value) => {
            format!("epoch {}", value.as_ref().map_or_else(none, |value| value.epoch.to_string()))
        }
        E::Partitions(value) => format!("topics {}", value.is_some()),
        E::Member(name, value) => {
            format!("member {} {}", id(name), value.as_ref().map_or_else(none, subscription))
        }
        E::Target(value) => {
            format!("target {}", value.as_ref().map_or_else(none, |value| value.assignment_epoch.to_string()))
        }
        E::TargetMember(name, value) => {
            let parts = value.as_ref().map(member::partition_set);
            format!("part {} {}", id(name), parts.as_ref().map_or_else(none, format_partition_set))
        }
        E::Current(name, value) => {
            let current = value.as_ref().map(CurrentAssignment::from_value);
            format!("current {} {}", id(name), current.as_ref().map_or_else(none, format_current))
        }
        E::Regex(text, value) => {
            format!("regex {text} {}", value.as_ref().map_or_else(none, |value| value.topics.join(",")))
        }
    }
}

fn subscription(member: &crate::groups::consumer::ConsumerMember) -> String {
    let regex = member.subscribed_topic_regex.as_deref().unwrap_or("null");
    format!("{}/{regex}", member.subscribed_topic_names.join(","))
}

pub(crate) fn format_partition_set(parts: &PartitionSet) -> String {
    format!(
        "[{}]",
        format_partitions(parts.iter().map(|(&topic, owned)| (topic, owned.iter().copied().collect())))
    )
}

fn format_current(current: &CurrentAssignment) -> String {
    let owned = |owned: &OwnedPartitions| {
        format_partitions(
            owned.iter().map(|(&topic, partitions)| (topic, partitions.keys().copied().collect())),
        )
    };
    let (assigned, revoking) = (owned(&current.assigned), owned(&current.revoking));
    format!("{}<{} {:?} [{assigned}] -[{revoking}]", current.previous_epoch, current.epoch, current.state)
}

pub(crate) fn format_partitions(topics: impl Iterator<Item = (TopicId, Vec<i32>)>) -> String {
    let names = topics.flat_map(|(topic, partitions)| {
        partitions.into_iter().map(move |partition| format!("{}{partition}", name_of(topic)))
    });
    names.collect::<Vec<_>>().join(",")
}

fn put_count(out: &mut Vec<u8>, count: usize) {
    out.extend_from_slice(&u32::try_from(count).expect("few").to_be_bytes());
}

fn put_text(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(&u16::try_from(text.len()).expect("short").to_be_bytes());
    out.extend_from_slice(text.as_bytes());
}

/// Parses partitions in the form `t0,t1,u0`.
fn parse(text: &str) -> Vec<(TopicId, Vec<i32>)> {
    let names = text.split(',').filter(|topic_partition| !topic_partition.is_empty());
    names
        .map(|topic_partition| {
            (id_of(&topic_partition[..1]), vec![topic_partition[1..].parse().expect("a partition")])
        })
        .collect()
}

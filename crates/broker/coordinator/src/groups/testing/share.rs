//! The script commands for share groups.
//!
//! ```text
//!   share a topics=t,u         a heartbeat in the current epoch of `a`; also epoch=3 rack=x leave
//!   > a share NONE epoch=2 [t0,t1]
//!   state-ops                  prints the pending operations for the share coordinator
//!   > init@2 t0,t1             or init@2 t0=5, or delete t0
//!   done | done FENCED_STATE_EPOCH     completes or fails them; `done partly` fails the last partition
//!   describe-share | share-offsets | alter t-0=5 | delete-share-offsets t
//! ```

use model::ErrorCode;
use wire::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use wire::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use wire::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use wire::messages::*;

use crate::groups::record::ShareGroupRecord;
use crate::groups::share::state_op::{ShareStateAction, ShareStateOp};
use crate::groups::share::state_partitions::{PartitionsByTopic, StatePartitionMetadata};
use crate::groups::share::{LiveShareGroup, ShareAssignment};
use crate::groups::testing::consumer::{format_partition_set, format_partitions, name_of};
use crate::groups::testing::{CommandArgs, GroupHarness, SimulatedClient, label, partition};

/// Asserts the invariants of a share group.
pub fn check(live: &LiveShareGroup) {
    let group = live.group();
    assert!(group.target_epoch() <= group.epoch(), "the target epoch is above the group epoch");
    for (id, _) in group.members() {
        let current = group.current(id);
        assert!(current.epoch <= group.target_epoch(), "{id} is ahead of its target");
        assert!(live.sessions.get(id).is_some_and(|session| session.is_set()), "{id} has no session timer");
    }
    let states = group.states();
    for (topic, owned) in group.targets().flat_map(|parts| parts.iter()) {
        // A deleted topic is removed from the state metadata before it is removed from assignments.
        let is_known = states.initialized.contains_key(topic);
        assert!(
            !is_known || owned.iter().all(|it| states.is_initialized(*topic, *it)),
            "an uninitialized partition is assigned"
        );
    }
}

impl GroupHarness {
    pub fn share_request(&self, command: &str, client: &str, args: &CommandArgs<'_>) -> (i16, RequestKind) {
        let group = GroupId(text(&self.group));
        match command {
            "share" => (1, self.share_heartbeat(client, args).into()),
            "describe-share" => (1, ShareGroupDescribeRequest::default().with_group_ids(vec![group]).into()),
            "share-offsets" => {
                let all =
                    DescribeShareGroupOffsetsRequestGroup::default().with_group_id(group).with_topics(None);
                (0, DescribeShareGroupOffsetsRequest::default().with_groups(vec![all]).into())
            }
            "alter" => {
                let topics = args.0.iter().map(|word| {
                    let (topic_partition, offset) = word.split_once('=').expect("t-0=5");
                    let (name, index) = partition(topic_partition);
                    let partition = AlterShareGroupOffsetsRequestPartition::default()
                        .with_partition_index(index)
                        .with_start_offset(offset.parse().expect("an offset"));
                    AlterShareGroupOffsetsRequestTopic::default()
                        .with_topic_name(topic(name))
                        .with_partitions(vec![partition])
                });
                let request = AlterShareGroupOffsetsRequest::default().with_group_id(group);
                (0, request.with_topics(topics.collect()).into())
            }
            "delete-share-offsets" => {
                let topics = args.0.iter();
                let topics = topics
                    .map(|it| DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic(it)));
                let request = DeleteShareGroupOffsetsRequest::default().with_group_id(group);
                (0, request.with_topics(topics.collect()).into())
            }
            other => panic!("unknown command: {other}"),
        }
    }

    fn share_heartbeat(&self, client: &str, args: &CommandArgs<'_>) -> ShareGroupHeartbeatRequest {
        let client_state = self.clients.get(client).cloned().unwrap_or_default();
        let epoch =
            if args.0.contains(&"leave") { -1 } else { args.number("epoch", client_state.generation) };
        let names = args.value("topics").or((epoch == 0).then_some("t"));
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&self.group)))
            .with_member_id(text(client))
            .with_member_epoch(epoch)
            .with_rack_id(args.value("rack").map(text))
            .with_subscribed_topic_names(names.map(|names| names.split(',').map(topic).collect()))
    }

    pub fn on_share_heartbeat(&mut self, client: &str, response: &ShareGroupHeartbeatResponse) {
        let client_state = self.clients.entry(client.to_owned()).or_default();
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None if response.member_epoch < 0 => *client_state = SimulatedClient::default(),
            ErrorCode::None => client_state.generation = response.member_epoch,
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                client_state.generation = 0;
            }
            _ => {}
        }
    }

    /// Prints the pending share state operations.
    pub fn print_state_ops(&mut self) {
        for ShareStateOp { action, topic_partitions: requested, .. } in &self.state_ops {
            let formatted = match action {
                ShareStateAction::Delete => format!(
                    "delete {}",
                    format_partitions(requested.iter().map(|&(topic, it)| (topic, vec![it])))
                ),
                ShareStateAction::Initialize { state_epoch, offsets } => {
                    let each = requested.iter().zip(offsets).map(|((topic, it), offset)| {
                        let offset = offset.map(|offset| format!("={offset}")).unwrap_or_default();
                        format!("{}{it}{offset}", name_of(*topic))
                    });
                    format!("init@{state_epoch} {}", each.collect::<Vec<_>>().join(","))
                }
            };
            self.transcript.push(format!("> {formatted}"));
        }
    }

    /// Completes the pending share state operations, with `code` if one is given.
    pub fn complete_state_ops(&mut self, code: Option<&str>) {
        let codes_by_name = [ErrorCode::CoordinatorNotAvailable, ErrorCode::FencedStateEpoch];
        let is_partial = code == Some("partly");
        let code = code
            .filter(|_| !is_partial)
            .map(|name| *codes_by_name.iter().find(|code| code.to_string() == name).expect("a code"));
        for state_op in std::mem::take(&mut self.state_ops) {
            let mut codes = vec![code.unwrap_or(ErrorCode::None); state_op.topic_partitions.len()];
            if let Some(last) = codes.last_mut().filter(|_| is_partial) {
                *last = ErrorCode::CoordinatorNotAvailable;
            }
            self.shard.on_state_op_result(self.now(), state_op, codes);
        }
        self.pass(0);
    }

    pub fn format_share_response(&self, response: &ResponseKind) -> String {
        let code = |code| ErrorCode::from_code(code);
        match response {
            ResponseKind::ShareGroupHeartbeat(r) if r.error_code != 0 => {
                let message = r.error_message.as_ref().map_or("", StrBytes::as_str);
                format!("share {} {message}", code(r.error_code)).trim_end().to_owned()
            }
            ResponseKind::ShareGroupHeartbeat(r) => {
                let assignment = r.assignment.as_ref().map(|assignment| {
                    let topics = assignment.topic_partitions.iter();
                    let topics = topics.map(|it| (from_wire_uuid(it.topic_id), it.partitions.clone()));
                    format!(" [{}]", format_partitions(topics))
                });
                format!("share NONE epoch={}{}", r.member_epoch, assignment.unwrap_or_default())
            }
            ResponseKind::ShareGroupDescribe(r) => {
                let group = &r.groups[0];
                let members = group.members.iter().map(|member| {
                    let topics = member.assignment.topic_partitions.iter();
                    let topics = topics.map(|it| (from_wire_uuid(it.topic_id), it.partitions.clone()));
                    format!(
                        " {}@{} [{}]",
                        label(&member.member_id),
                        member.member_epoch,
                        format_partitions(topics)
                    )
                });
                let message = group.error_message.as_ref().map(|text| format!(" {}", text.as_str()));
                let head = format!("group {}{}", code(group.error_code), message.unwrap_or_default());
                if group.error_code != 0 {
                    return head;
                }
                let (state, assignor) = (group.group_state.as_str(), group.assignor_name.as_str());
                let epochs = format!("{}/{}", group.assignment_epoch, group.group_epoch);
                format!("{head} {state} {epochs} {assignor}{}", members.collect::<String>())
            }
            ResponseKind::DescribeShareGroupOffsets(r) => {
                let topics = r.groups[0].topics.iter();
                let initialized = topics.map(|it| {
                    let partitions = it.partitions.iter().map(|partition| partition.partition_index);
                    (from_wire_uuid(it.topic_id), partitions.collect())
                });
                format!("initialized {} [{}]", code(r.groups[0].error_code), format_partitions(initialized))
            }
            ResponseKind::AlterShareGroupOffsets(r) => {
                let topics = r.responses.iter();
                let partitions = topics.flat_map(|topic| &topic.partitions);
                let formatted = partitions.map(|partition| format!(" {}", code(partition.error_code)));
                format!("altered {}{}", code(r.error_code), formatted.collect::<String>())
            }
            ResponseKind::DeleteShareGroupOffsets(r) => {
                let formatted = r
                    .responses
                    .iter()
                    .map(|topic| format!(" {}={}", topic.topic_name.as_str(), code(topic.error_code)));
                format!("deleted {}{}", code(r.error_code), formatted.collect::<String>())
            }
            other => panic!("unexpected response: {other:?}"),
        }
    }
}

pub fn format_record(entry: &ShareGroupRecord) -> String {
    use ShareGroupRecord as E;
    let none = || "-".to_owned();
    match entry {
        E::Group(value) => {
            format!("epoch {}", value.as_ref().map_or_else(none, |value| value.epoch.to_string()))
        }
        E::Member(name, value) => {
            let names = value.as_ref().map_or_else(none, |value| value.subscribed_topic_names.join(","));
            format!("member {name} {names}")
        }
        E::Target(value) => {
            format!("target {}", value.as_ref().map_or_else(none, |value| value.assignment_epoch.to_string()))
        }
        E::TargetMember(name, value) => {
            let parts = value.as_ref().map(|value| {
                format_partition_set(&crate::groups::consumer::member::from_record(&value.topic_partitions))
            });
            format!("part {name} {}", parts.unwrap_or_else(none))
        }
        E::Current(name, value) => {
            let formatted = value.as_ref().map(ShareAssignment::from_value).map(|current| {
                format!(
                    "{}<{} {}",
                    current.previous_epoch,
                    current.epoch,
                    format_partition_set(&current.assigned)
                )
            });
            format!("current {name} {}", formatted.unwrap_or_else(none))
        }
        E::States(value) => {
            let Some(value) = value else { return "states -".to_owned() };
            let states = StatePartitionMetadata::from_value(value.clone());
            let named = |named: &PartitionsByTopic| {
                let topics =
                    named.iter().map(|(id, of_topic)| (*id, of_topic.partitions.iter().copied().collect()));
                format_partitions(topics)
            };
            let deleting: Vec<&str> = states.deleting.values().map(String::as_str).collect();
            format!(
                "states initializing [{}] initialized [{}] deleting [{}]",
                named(&states.initializing),
                named(&states.initialized),
                deleting.join(",")
            )
        }
    }
}

//! The script commands for streams groups.
//!
//! ```text
//!   stream a                   a heartbeat in the current epoch of `a`; a full request in epoch 0
//!     reads=0:t,>r/1:<r,+c     the topology, see `topology`; also process=p instance=i rebalance=5000 stale
//!     own                      reports the last assignment as owned; own=s0,s1 reports those active tasks
//!     tags=k:v at=host:7 reached=s0:5 | leave | away | end (requests the shutdown of the application)
//!   > a stream NONE epoch=2 [s0,s1] +[s2] delayed       active tasks, standby tasks, statuses
//!   describe-streams
//! ```

use std::collections::BTreeMap;

use model::ErrorCode;
use wire::messages::streams_group_describe_response as described;
use wire::messages::streams_group_heartbeat_request::*;
use wire::messages::*;

use crate::groups::record::StreamsGroupRecord;
use crate::groups::streams::member::{StreamsMemberState, target};
use crate::groups::streams::{LiveStreamsGroup, StreamsAssignment, TaskId, TaskRole, TasksByRole};
use crate::groups::testing::{CommandArgs, GroupHarness, SimulatedClient, label};

/// A member's active, standby and warm-up tasks, as in a response.
pub type AssignedTasks = [Vec<TaskIds>; 3];

/// Short names of the statuses, indexed by status code.
const STATUSES: [&str; 7] = ["stale", "sources", "partitions", "internal", "end", "delayed", "tags"];

/// Asserts the invariants of a streams group.
pub fn check(live: &LiveStreamsGroup) {
    let group = live.group();
    assert!(group.target_epoch() <= group.epoch(), "the target epoch is above the group epoch");
    let mut active: BTreeMap<&TaskId, &str> = BTreeMap::new();
    let mut by_process: BTreeMap<(&str, &TaskId), &str> = BTreeMap::new();
    let currents: Vec<_> = group.members().map(|(id, member)| (id, member, group.current(id))).collect();
    for (id, member, current) in &currents {
        assert!(current.epoch <= group.epoch(), "{id} is ahead of its group");
        assert!(live.timers.get(*id).is_some_and(|it| it.session.is_set()), "{id} has no session timer");
        assert!(
            current.revoking.is_empty() || current.state == StreamsMemberState::UnrevokedTasks,
            "{id} has tasks pending revocation in the wrong state"
        );
        for (role, task) in current.held() {
            assert!(group.holders(task).any(|held| held == (role, id)), "the holder index is wrong");
            if role == TaskRole::Active {
                let other = active.insert(task, id).filter(|other| *other != &***id);
                assert_eq!(other, None, "{task:?} is active on two members, one of them {id}");
            }
            let other = by_process.insert((&member.process_id, task), id).filter(|other| *other != &***id);
            assert_eq!(other, None, "a process holds {task:?} twice, once on {id}");
        }
        if current.is_reconciled_to(group.target_epoch()) && !live.delay.is_set() {
            let target = group.target_of(id).cloned().unwrap_or_default();
            assert!(current.assigned == *target, "{id} is stable, but its tasks differ from its target");
        }
    }
}

/// Parses `0:t,>r/1:<r=3,+c,~t&u`: subtopologies with their ID, source topics, repartition sinks (`>`) and
/// sources (`<`), changelog topics (`+`) and copartition groups (`~`).
pub fn topology(notation: &str) -> Topology {
    let subtopologies = notation.split('/').map(|part| {
        let (id, items) = part.split_once(':').expect("an id and its topics");
        let mut subtopology = Subtopology { subtopology_id: text(id), ..Default::default() };
        for item in items.split(',').filter(|item| !item.is_empty()) {
            match item.split_at(1) {
                (">", name) => subtopology.repartition_sink_topics.push(topic(name)),
                ("<", name) => subtopology.repartition_source_topics.push(info(name)),
                ("+", name) => subtopology.state_changelog_topics.push(info(name)),
                ("~", names) => {
                    let group = copartition(&subtopology, names);
                    subtopology.copartition_groups.push(group);
                }
                _ => subtopology.source_topics.push(topic(item)),
            }
        }
        subtopology
    });
    Topology { subtopologies: subtopologies.collect(), ..Default::default() }
}

fn info(item: &str) -> TopicInfo {
    let (name, count) = item.split_once('=').unwrap_or((item, "0"));
    TopicInfo { name: topic(name), partitions: count.parse().expect("a count"), ..Default::default() }
}

fn copartition(subtopology: &Subtopology, names: &str) -> CopartitionGroup {
    let mut group = CopartitionGroup::default();
    for name in names.split('&') {
        let at = |index: usize| i16::try_from(index).expect("few");
        let repartition =
            subtopology.repartition_source_topics.iter().position(|info| info.name.as_str() == name);
        let source = subtopology.source_topics.iter().position(|source| source.as_str() == name);
        match (repartition, source) {
            (Some(repartition), _) => group.repartition_source_topics.push(at(repartition)),
            // An unknown topic gets an invalid index.
            (None, source) => group.source_topics.push(source.map_or(99, at)),
        }
    }
    group
}

/// Parses tasks in the form `s0,s1`. Subtopology IDs have one letter.
fn tasks(list: &str) -> Vec<TaskIds> {
    let names = list.split(',').filter(|name| !name.is_empty());
    let mut all: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for name in names {
        all.entry(&name[..1]).or_default().push(name[1..].parse().expect("a partition"));
    }
    let formatted = all.into_iter();
    formatted
        .map(|(id, partitions)| TaskIds { subtopology_id: text(id), partitions, ..Default::default() })
        .collect()
}

fn format_tasks(tasks: &TasksByRole) -> String {
    let prefixes = ["[", " +[", " ~["];
    let formatted = TaskRole::ALL.into_iter().zip(prefixes).map(|(role, prefix)| {
        let names: Vec<String> =
            tasks.get(role).iter().map(|task| format!("{}{}", task.subtopology, task.partition)).collect();
        let is_shown = role == TaskRole::Active || !names.is_empty();
        if is_shown { format!("{prefix}{}]", names.join(",")) } else { String::new() }
    });
    formatted.collect()
}

impl GroupHarness {
    pub fn describe_streams(&mut self) {
        let group_ids = vec![GroupId(text(&self.group))];
        self.send("-", 1, StreamsGroupDescribeRequest { group_ids, ..Default::default() }.into());
    }

    pub fn stream(&mut self, client: &str, args: &CommandArgs<'_>) {
        let has = |flag: &str| args.0.contains(&flag);
        let client_state = self.clients.get(client).cloned().unwrap_or_default();
        let epoch = match (has("leave"), has("away")) {
            (true, _) => -1,
            (_, true) => -2,
            _ => args.number("epoch", client_state.generation),
        };
        let joins = epoch == 0;
        let reported: Option<AssignedTasks> = match args.value("own") {
            Some(owned) => Some([tasks(owned), Vec::new(), Vec::new()]),
            None if joins => Some(Default::default()),
            None if has("own") => Some(self.tasks.get(client).cloned().unwrap_or_default()),
            None => None,
        };
        let [active_tasks, standby_tasks, warmup_tasks] =
            reported.map_or([None, None, None], |reported| reported.map(Some));
        let topology = || Topology {
            epoch: if has("stale") { 0 } else { 1 },
            ..topology(args.value("reads").unwrap_or("s:t"))
        };
        let pair = |key: &str| args.value(key).and_then(|value| value.split_once(':'));
        let tag = |(key, value)| KeyValue { key: text(key), value: text(value), ..Default::default() };
        let offset = |(task, offset): (&str, &str)| TaskOffset {
            subtopology_id: text(&task[..1]),
            partition: task[1..].parse().expect("a partition"),
            offset: offset.parse().expect("an offset"),
            ..Default::default()
        };
        let request = StreamsGroupHeartbeatRequest {
            group_id: GroupId(text(&self.group)),
            member_id: text(args.value("id").unwrap_or(client)),
            member_epoch: epoch,
            instance_id: args.value("instance").map(text),
            rebalance_timeout_ms: args.number("rebalance", if joins { 60_000 } else { -1 }),
            topology: joins.then(topology),
            active_tasks,
            standby_tasks,
            warmup_tasks,
            process_id: joins.then(|| text(args.value("process").unwrap_or(client))),
            user_endpoint: pair("at").map(|(host, port)| Endpoint {
                host: text(host),
                port: port.parse().expect("a port"),
                ..Default::default()
            }),
            client_tags: pair("tags").map(|pair| vec![tag(pair)]),
            task_offsets: pair("reached").map(|pair| vec![offset(pair)]),
            shutdown_application: has("end"),
            ..Default::default()
        };
        self.send(client, args.version(1), request.into());
    }

    pub fn on_streams_heartbeat(&mut self, client: &str, response: &StreamsGroupHeartbeatResponse) {
        let client_state = self.clients.entry(client.to_owned()).or_default();
        match ErrorCode::from_code(response.error_code) {
            ErrorCode::None if response.member_epoch < 0 => {
                *client_state = SimulatedClient::default();
                self.tasks.remove(client);
            }
            ErrorCode::None => {
                client_state.generation = response.member_epoch;
                client_state.member = response.member_id.clone();
                let lists = [&response.active_tasks, &response.standby_tasks, &response.warmup_tasks];
                if let [Some(active), Some(standby), Some(warmup)] = lists {
                    let owned = [active, standby, warmup].map(|list| {
                        let owned = list.iter().map(|it| TaskIds {
                            subtopology_id: it.subtopology_id.clone(),
                            partitions: it.partitions.clone(),
                            ..Default::default()
                        });
                        owned.collect()
                    });
                    self.tasks.insert(client.to_owned(), owned);
                }
            }
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound => {
                client_state.generation = 0;
                self.tasks.remove(client);
            }
            _ => {}
        }
    }

    pub fn format_streams_response(&self, response: &ResponseKind) -> Option<String> {
        let code = |code| ErrorCode::from_code(code);
        let suffix = |message: &Option<StrBytes>| {
            message.as_ref().map_or(String::new(), |it| format!(" {}", it.as_str()))
        };
        Some(match response {
            ResponseKind::StreamsGroupHeartbeat(r) if r.error_code != 0 => {
                format!("stream {}{}", code(r.error_code), suffix(&r.error_message))
            }
            ResponseKind::StreamsGroupHeartbeat(r) => {
                let lists = [&r.active_tasks, &r.standby_tasks, &r.warmup_tasks];
                let formatted = match lists.map(Option::as_deref) {
                    [Some(active), Some(standby), Some(warmup)] => {
                        let tasks = TasksByRole::from_lists([active, standby, warmup], |it| {
                            (&it.subtopology_id, &it.partitions)
                        });
                        format!(" {}", format_tasks(&tasks))
                    }
                    _ => String::new(),
                };
                let status = r.status.iter().flatten();
                let status =
                    status.map(|it| format!(" {}", STATUSES[usize::try_from(it.status_code).expect("one")]));
                format!("stream NONE epoch={}{formatted}{}", r.member_epoch, status.collect::<String>())
            }
            ResponseKind::StreamsGroupDescribe(r) => {
                let group = &r.groups[0];
                let head = format!("group {}{}", code(group.error_code), suffix(&group.error_message));
                if group.error_code != 0 {
                    return Some(head);
                }
                let formatted = |it: &described::Assignment| {
                    let lists = [&it.active_tasks[..], &it.standby_tasks, &it.warmup_tasks];
                    format_tasks(&TasksByRole::from_lists(lists, |it| (&it.subtopology_id, &it.partitions)))
                };
                let members = group.members.iter().map(|member| {
                    let (id, epoch) = (label(&member.member_id), member.member_epoch);
                    format!(
                        " {id}@{epoch} {}->{}",
                        formatted(&member.assignment),
                        formatted(&member.target_assignment)
                    )
                });
                let epochs = format!("{}/{}", group.assignment_epoch, group.group_epoch);
                format!("{head} {} {epochs}{}", group.group_state.as_str(), members.collect::<String>())
            }
            _ => return None,
        })
    }
}

pub fn format_record(entry: &StreamsGroupRecord) -> String {
    use StreamsGroupRecord as E;
    let none = || "-".to_owned();
    match entry {
        E::Group(value) => {
            let formatted = value
                .as_ref()
                .map(|value| format!("{} valid={}", value.epoch, value.validated_topology_epoch));
            format!("epoch {}", formatted.unwrap_or_else(none))
        }
        E::Topology(value) => {
            format!("topology {}", value.as_ref().map_or_else(none, |value| value.epoch.to_string()))
        }
        E::Member(name, value) => {
            format!("member {name} {}", value.as_ref().map_or_else(none, |value| value.process_id.clone()))
        }
        E::Target(value) => {
            format!("target {}", value.as_ref().map_or_else(none, |value| value.assignment_epoch.to_string()))
        }
        E::TargetMember(name, value) => {
            format!("part {name} {}", value.as_ref().map_or_else(none, |value| format_tasks(&target(value))))
        }
        E::Current(name, value) => {
            let formatted = value.as_ref().map(StreamsAssignment::from_value).map(|current| {
                let (assigned, revoking) = (format_tasks(&current.assigned), format_tasks(&current.revoking));
                format!(
                    "{}<{} {:?} {assigned} -{revoking}",
                    current.previous_epoch, current.epoch, current.state
                )
            });
            format!("current {name} {}", formatted.unwrap_or_else(none))
        }
    }
}

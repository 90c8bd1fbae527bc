// The responses of the routes of the overview and the brokers. docs/reference/console-api.md describes their fields.

/** @typedef {{ code: string, message: string }[]} Notices */
/** @typedef {{ bytes_in: number, records_in: number, bytes_out: number }} Rates */
/** @typedef {{ severity: "error" | "warning", code: string, nodes: number[], message: string, fix: string }} Problem */
/** @typedef {{ status: "healthy" | "warning" | "error", problems: Problem[], skipped: { check: string, nodes: number[], reason: string }[] }} Health */
/** @typedef {{ path: string, is_offline: boolean, total_bytes: number | null, free_bytes: number | null }} Disk */
/**
 * @typedef {{ id: number, state: string, address: string | null, rack: string | null, release: string | null, leaders: number | null,
 *   replicas: number | null, disks: Disk[] | null }} Broker
 */
/** @typedef {{ id: number, state: string, lag: number, last_fetch_ms_ago: number | null }} Voter */
/** @typedef {{ leader_id: number, epoch: number, voters: Voter[] }} Quorum */
/** @typedef {{ topic: string, partition: number, from: number[], to: number[], copied_bytes: number | null, total_bytes: number | null }} Reassignment */
/** @typedef {{ source: string, phase: string, kafka_brokers: number[], kastle_brokers: number[] }} Migration */
/** @typedef {{ topics: number, partitions: number, offline_partitions: number, under_replicated_partitions: number, is_complete: boolean }} Counts */
/**
 * @typedef {{ health: Health | null, can_describe_cluster: boolean, counts: Counts | null, brokers: Broker[], controller_id: number | null,
 *   quorum: Quorum | null, reassignment_count: number, reassignments: Reassignment[], migration: Migration | null, notices: Notices }} Overview
 */
/**
 * @typedef {"bytes_in" | "records_in" | "bytes_out" | "requests" | "connections" | "disk_used" | "produce_p50_ms" | "produce_p99_ms" | "fetch_p50_ms"
 *   | "fetch_p99_ms"} SeriesName
 */
/** @typedef {{ times: number[], brokers: (Rates & { id: number })[], notices: Notices } & Record<SeriesName, (number | null)[]>} Traffic */
/**
 * @typedef {{ rates: Rates | null, topics: (Rates & { name: string })[], group_count: number, lagging_group_count: number,
 *   groups: { id: string, lag: { records: number | null, seconds: number | null } }[], notices: Notices }} Activity
 */
/** @typedef {{ topic: string, partition: number, size_bytes: number, is_future: boolean }} Replica */
/** @typedef {Disk & { size_bytes: number, partition_count: number, largest: Replica[] }} LogDir */
/** @typedef {{ name: string, address: string, protocol: string, role: string, certificate_expires_at: number | null }} Listener */
/** @typedef {{ damaged_replicas: number, repairs: number, scrub_age_ms: number | null, scrub_remaining_replicas: number }} Integrity */
/** @typedef {{ log_dirs: LogDir[] | null, listeners: Listener[] | null, integrity: Integrity | null, notices: Notices }} BrokerDetails */
/** @typedef {{ name: string, value: string | null, source: string, is_sensitive: boolean, is_read_only: boolean }} BrokerConfig */

export {};

//! Tests of nodes that exchange their clocks in virtual time.

use net::VirtualClock;

use super::*;

fn clock(node: i32) -> NodeClock {
    let machine = VirtualClock::starting_at(Timestamp::new(1_700_000_000_000));
    NodeClock::new(NodeId::new(node), Arc::new(machine), None)
}

/// Lets time pass, in which `clocks` run.
async fn run_for(clocks: &[&NodeClock], duration: Duration) {
    for _ in 0..duration.as_secs() / UPDATE_GAP_MAX.as_secs() {
        tokio::time::advance(UPDATE_GAP_MAX).await;
        clocks.iter().for_each(|it| it.note_running());
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_counts_as_downtime() {
    for (pause_s, delayed_s) in [(11, 11), (3_000, 3_000), (200_000, 0)] {
        let clock = clock(1);
        clock.stop_waiting();
        tokio::time::advance(Duration::from_secs(pause_s)).await;
        assert!(!clock.agreed().is_known());
        clock.stop_waiting();
        assert!(!clock.agreed().is_known());
        run_for(&[&clock], RESUME_WAIT).await;
        let AgreedTime { confirmed, presumed, stamp } = clock.agreed_for(Duration::from_secs(60));
        let lags = [confirmed, presumed, stamp].map(|it| clock.wall().get().abs_diff(it.get()));
        assert_eq!(lags, [pause_s * 1_000, delayed_s * 1_000, 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn delayed_requests_do_not_move_the_time_back() {
    let (controller, brokers) = (clock(1), [clock(2), clock(3)]);
    let peers = BTreeSet::from([2, 3].map(NodeId::new));
    let delayed = brokers.each_ref().map(|it| it.request(0));
    assert!(brokers[0].handle_response(&controller.handle_request(&delayed[0], Some(&peers))));
    run_for(&[&controller, &brokers[0]], Duration::from_secs(60)).await;
    for request in &delayed {
        assert!(controller.handle_request(request, Some(&peers)).times.is_empty());
    }
    for clock in [&controller, &brokers[0]] {
        assert_eq!(clock.agreed(), AgreedTime::exact(clock.wall()));
    }
}

#[tokio::test(start_paused = true)]
async fn downtime_counts_as_age_only_if_another_node_ran() {
    let downtime = Duration::from_secs(200_000);
    let exchange = |[controller, broker]: &[NodeClock; 2]| {
        let response = controller.handle_request(&broker.request(0), Some(&BTreeSet::new()));
        assert!(broker.handle_response(&response));
    };
    for stopped in [0..1, 1..2, 0..2] {
        let mut clocks = [clock(1), clock(2)];
        exchange(&clocks);
        let saved = clocks.each_ref().map(NodeClock::tick);
        run_for(&clocks.each_ref(), downtime).await;
        let expected = if stopped == (0..2) { downtime } else { Duration::ZERO };
        for (clock, saved) in clocks[stopped.clone()].iter_mut().zip(&saved[stopped]) {
            *clock = NodeClock::new(clock.node, clock.machine.clone(), saved.clone());
        }
        exchange(&clocks);
        for clock in &clocks {
            let skipped_ms = clock.wall().get().abs_diff(clock.agreed_for(downtime).confirmed.get());
            assert_eq!(Duration::from_millis(skipped_ms), expected);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_downtime_counts_as_age_only_once_the_cluster_confirms_it() {
    let (downtime, no_peers) = (Duration::from_secs(3_000), BTreeSet::new());
    let (controller, broker) = (clock(1), clock(2));
    assert!(broker.handle_response(&controller.handle_request(&broker.request(0), Some(&no_peers))));
    let saved = broker.tick();
    run_for(&[&controller], downtime).await;
    let broker = NodeClock::new(broker.node, broker.machine.clone(), saved);
    let skipped_ms = || broker.wall().get().abs_diff(broker.agreed_for(downtime).confirmed.get());
    broker.stop_waiting();
    assert_eq!(Duration::from_millis(skipped_ms()), downtime);
    assert_eq!(broker.agreed_with_downtime(downtime), AgreedTime::exact(broker.wall()));
    let restarted = NodeClock::new(broker.node, broker.machine.clone(), broker.tick());
    restarted.stop_waiting();
    assert_eq!(restarted.agreed_for(downtime), broker.agreed_for(downtime));
    assert!(broker.handle_response(&controller.handle_request(&broker.request(0), Some(&no_peers))));
    assert_eq!(skipped_ms(), 0);
}

#[tokio::test(start_paused = true)]
async fn extreme_values_confirm_no_later_time() {
    let clock = clock(1);
    for time in [i64::MIN, i64::MAX] {
        for sent_at in [0, time] {
            let request = ExchangeClocks {
                node_id: 2,
                time,
                kept_time: time,
                sent_at,
                uptime_ms: time,
                is_disputed: false,
            };
            clock.handle_request(&request, Some(&BTreeSet::new()));
        }
        clock.handle_response(&ClusterTime { received_at: time, times: vec![time, 0], uptime_ms: time });
        assert!(clock.agreed().confirmed <= clock.wall());
    }
}

/// A machine whose two clocks run `rate` times as fast as the true time.
struct FastClock {
    truth: Arc<dyn Clock>,
    rate: u64,
}

impl Clock for FastClock {
    fn now(&self) -> Millis {
        Millis::new(self.truth.now().get() * self.rate)
    }

    fn wall(&self) -> Timestamp {
        Timestamp::new(self.truth.wall().get() + (self.now().get() - self.truth.now().get()).cast_signed())
    }
}

/// Runs a controller and a broker for `seconds`. One of them may be `down`.
async fn exchange(nodes: &[NodeClock; 2], seconds: u64, down: Option<usize>) {
    let ([controller, broker], peers) = (nodes, BTreeSet::from([NodeId::new(2)]));
    for _ in 0..seconds {
        tokio::time::advance(Duration::from_secs(1)).await;
        for running in (0..2).filter(|index| Some(*index) != down) {
            nodes[running].tick();
        }
        if down.is_none() {
            let lead_ms = controller.now().get().cast_signed() - broker.now().get().cast_signed();
            broker.handle_response(&controller.handle_request(&broker.request(lead_ms), Some(&peers)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_order_of_restarts_makes_two_nodes_erase_by_a_machine_that_runs_too_fast() {
    let orders = (0..16).map(|bits: usize| [0, 1, 2, 3].map(|step| bits >> step & 1));
    for (restarts, rates) in orders.flat_map(|it| [(it, [2, 1]), (it, [1, 2])]) {
        for downtime_s in [1, 30] {
            let truth: Arc<dyn Clock> =
                Arc::new(VirtualClock::starting_at(Timestamp::new(1_700_000_000_000)));
            let start = |index: usize, saved| {
                let machine = FastClock { truth: truth.clone(), rate: rates[index] };
                NodeClock::new(NodeId::new(index as i32 + 1), Arc::new(machine), saved)
            };
            let mut nodes = [start(0, None), start(1, None)];
            exchange(&nodes, 30, None).await;
            for index in restarts {
                let saved = nodes[index].tick();
                exchange(&nodes, downtime_s, Some(index)).await;
                nodes[index] = start(index, saved);
                exchange(&nodes, 30, None).await;
                let errors = nodes.each_ref().map(|it| it.agreed().confirmed.get() - truth.wall().get());
                let case = format!("{restarts:?} {rates:?} {downtime_s}: {errors:?}");
                assert!(errors.iter().all(|it| it.abs() <= TOLERANCE_MS), "{case}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_has_outrun_a_dispute_erases_nothing_early_while_the_other_node_is_down() {
    for (fast, rates) in [(0, [2, 1]), (1, [1, 2])] {
        let truth: Arc<dyn Clock> = Arc::new(VirtualClock::starting_at(Timestamp::new(1_700_000_000_000)));
        // The clocks differ from the start, which is a dispute.
        tokio::time::advance(Duration::from_secs(20)).await;
        let nodes = [0, 1].map(|index| {
            let machine = FastClock { truth: truth.clone(), rate: rates[index] };
            NodeClock::new(NodeId::new(index as i32 + 1), Arc::new(machine), None)
        });
        exchange(&nodes, 30, None).await;
        exchange(&nodes, 600, Some(1 - fast)).await;
        let (time, period) = (nodes[fast].agreed(), Duration::from_secs(60));
        let lead_ms = i64::try_from(nodes[fast].lead_for(period).as_millis()).expect("a short lead");
        assert!(time.confirmed.get() + lead_ms <= truth.wall().get(), "{time:?} {lead_ms}");
        // Retention still moves records to the trash.
        assert!(time.presumed >= truth.wall(), "{time:?}");
        exchange(&nodes, 30, None).await;
        let error_ms = nodes[fast].agreed_for(period).confirmed.get() - truth.wall().get();
        assert!(error_ms.abs() <= TOLERANCE_MS, "{error_ms}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_machine_that_runs_too_fast_counts_its_lead_only_after_the_whole_period() {
    let truth: Arc<dyn Clock> = Arc::new(VirtualClock::starting_at(Timestamp::new(1_700_000_000_000)));
    let start = |node, rate, saved| {
        NodeClock::new(NodeId::new(node), Arc::new(FastClock { truth: truth.clone(), rate }), saved)
    };
    // The clocks differ from the start, which is a dispute.
    tokio::time::advance(Duration::from_secs(20)).await;
    let mut nodes = [start(1, 2, None), start(2, 1, None)];
    exchange(&nodes, 100, None).await;
    nodes[0] = start(1, 2, nodes[0].tick());
    // The stamps from before the restart have a smaller lead.
    let period = Duration::from_secs(240);
    exchange(&nodes, 230, None).await;
    assert_eq!(nodes[0].lead_for(period), Duration::ZERO);
    exchange(&nodes, 30, None).await;
    assert!(nodes[0].lead_for(period) >= Duration::from_secs(90));
}

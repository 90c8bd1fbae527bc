//! Command line of the simulation: runs seeds and reports those that fail.

use std::io::{IsTerminal, Write};
use std::process::ExitCode;
use std::str::FromStr;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use clap::Parser;
use kastle_sim::campaign::{
    Campaign, CampaignProgress, MutantResult, balancer_minimums, damage_minimums, migration_minimums,
    minimums, mirror_minimums, odd_node_minimums, operator_minimums, restore_minimums, schema_minimums,
    test_mutants,
};
use kastle_sim::faults::FaultKind;
use kastle_sim::mutant::Mutant;
use kastle_sim::operator::OperatorAction;
use kastle_sim::run::RunOptions;

/// Simulate one cluster per seed under injected faults, and check it after every step.
#[derive(Debug, Parser)]
#[command(name = "kastle-sim", version)]
struct Args {
    /// Number of seeds to run.
    #[arg(long, default_value_t = 100)]
    seeds: u64,
    /// First seed. Without --seeds, run only this one.
    #[arg(long)]
    seed: Option<u64>,
    /// Print every event of the run. Needs a single seed.
    #[arg(long)]
    trace: bool,
    /// Simulated seconds of fault injection in each run.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Inject only these faults, for example `--faults kill-one,pause`, or `none`.
    #[arg(long, value_delimiter = ',')]
    faults: Vec<String>,
    /// Run a share group in every run instead of one in twelve.
    #[arg(long)]
    shares: bool,
    /// Use tiered topics in every run instead of one in fifteen.
    #[arg(long)]
    tiered: bool,
    /// Run only clients of the schema registry.
    #[arg(long, conflicts_with_all = ["shares", "tiered", "idle", "zookeeper", "operator"])]
    schemas: bool,
    /// Mirror every cluster to a second one, and promote that.
    #[arg(long, conflicts_with_all = ["shares", "tiered", "idle", "zookeeper", "operator", "schemas"])]
    mirror: bool,
    /// Run the balancer in automatic mode, and lose a broker for good in the end.
    #[arg(long, conflicts_with_all = ["idle", "zookeeper", "operator", "schemas", "mirror"])]
    balance: bool,
    /// Damage replicas and metadata logs wherever one intact copy remains.
    #[arg(long, conflicts_with_all = ["idle", "zookeeper", "operator", "schemas", "mirror", "odd_node"])]
    damage: bool,
    /// Inject only this damage, for example `--damage-faults epoch-bit,segment-missing`, or `none`.
    #[arg(long, value_delimiter = ',', requires = "damage")]
    damage_faults: Vec<String>,
    /// Give one node at a time a wrong clock, file or disk, while records expire.
    #[arg(long, conflicts_with_all = ["shares", "idle", "zookeeper", "operator", "schemas", "mirror", "balance"])]
    odd_node: bool,
    /// Inject only these faults of that node, for example `--odd-faults clock-ahead,disk-stuck`, or `none`.
    #[arg(long, value_delimiter = ',', requires = "odd_node")]
    odd_faults: Vec<String>,
    /// Delete and restore tiered topics and their records while that node is odd.
    #[arg(long, requires = "odd_node")]
    restores: bool,
    /// Start every cluster in ZooKeeper mode, and migrate it live.
    #[arg(long, conflicts_with_all = ["shares", "tiered", "idle"])]
    zookeeper: bool,
    /// Inject only these faults of ZooKeeper and Kafka, for example `--migration-faults kafka-pause`, or `none`.
    #[arg(long, value_delimiter = ',', requires = "zookeeper")]
    migration_faults: Vec<String>,
    /// Let an operator work on the cluster in every run instead of one in nineteen.
    #[arg(long, conflicts_with_all = ["shares", "zookeeper", "idle"])]
    operator: bool,
    /// Limit the operator to these actions, for example `--actions disk-added,min-isr`.
    #[arg(long, value_delimiter = ',', requires = "operator")]
    actions: Vec<String>,
    /// Run no clients, so that nothing but the faults writes metadata.
    #[arg(long)]
    idle: bool,
    /// Enable these comma-separated bugs from `mutant.rs` in turn, or `all`, and count the seeds until each is caught.
    #[arg(long)]
    mutant: Option<String>,
    /// Number of seeds to run in parallel. Defaults to the number of cores.
    #[arg(long)]
    threads: Option<usize>,
    /// Continue after a failure.
    #[arg(long)]
    keep_going: bool,
}

/// Campaigns of at least this many seeds must reach the minimum coverage.
const COVERAGE_SEEDS_MIN: u64 = 100;

fn main() -> ExitCode {
    let args = Args::parse();
    match execute(&args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::from(2)
        }
    }
}

fn execute(args: &Args) -> Result<bool, String> {
    let campaign = campaign(args)?;
    match &args.mutant {
        Some(name) => Ok(run_mutants(&mutants(name)?, &campaign)),
        None => Ok(run_seeds(&campaign, args.trace)),
    }
}

fn campaign(args: &Args) -> Result<Campaign, String> {
    let is_single_seed = args.seed.is_some() && !std::env::args().any(|word| word.starts_with("--seeds"));
    let count = if is_single_seed { 1 } else { args.seeds };
    if args.trace && count != 1 {
        return Err("--trace needs a single run; select one with --seed S".to_owned());
    }
    let faults: Option<Vec<FaultKind>> = parse_kinds(&args.faults)?;
    let actions: Option<Vec<OperatorAction>> = parse_kinds(&args.actions)?;
    let uses_trash = actions.as_deref().is_some_and(OperatorAction::use_only_trash);
    let is_suitable =
        |kind: &FaultKind| kind.suits_operator() || uses_trash && FaultKind::TRASH_FAULTS.contains(kind);
    if let Some(kind) = faults.iter().flatten().find(|kind| args.operator && !is_suitable(kind)) {
        return Err(format!("--operator cannot be combined with the fault {kind}, which can lose data"));
    }
    if let Some(kind) = faults.iter().flatten().find(|kind| args.odd_node && !kind.suits_odd_node()) {
        return Err(format!(
            "--odd-node cannot be combined with the fault {kind}, which makes a second node odd"
        ));
    }
    let keeps_copies = |kind: &FaultKind| {
        kind.suits_operator() || FaultKind::DAMAGE_FAULTS.contains(kind) || *kind == FaultKind::ReplicaDamaged
    };
    if let Some(kind) = faults.iter().flatten().find(|kind| args.damage && !keeps_copies(kind)) {
        return Err(format!("--damage cannot be combined with the fault {kind}, which can lose data"));
    }
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Ok(Campaign {
        first: args.seed.unwrap_or(0),
        count,
        options: RunOptions {
            length: Duration::from_secs(args.seconds),
            faults,
            operator: args.operator,
            actions,
            zookeeper: args.zookeeper,
            migration_faults: parse_kinds(&args.migration_faults)?,
            shares: args.shares,
            tiered: args.tiered,
            schemas: args.schemas,
            mirror: args.mirror,
            balance: args.balance,
            damage: args.damage,
            damage_faults: parse_kinds(&args.damage_faults)?,
            odd_node: args.odd_node,
            restores: args.restores,
            odd_faults: parse_kinds(&args.odd_faults)?,
            is_idle: args.idle,
            is_traced: args.trace,
            ..RunOptions::default()
        },
        threads: args.threads.unwrap_or(cores).max(1),
        stop_at_failure: !args.keep_going,
    })
}

/// Parses a list of fault names. An empty list leaves the choice to the seed.
fn parse_kinds<K: FromStr<Err = String>>(names: &[String]) -> Result<Option<Vec<K>>, String> {
    match names {
        [] => Ok(None),
        [none] if none == "none" => Ok(Some(Vec::new())),
        names => names.iter().map(|name| name.parse()).collect::<Result<_, _>>().map(Some),
    }
}

fn mutants(name: &str) -> Result<Vec<Mutant>, String> {
    if name == "all" {
        return Ok(Mutant::ALL.iter().copied().filter(|mutant| !mutant.is_scripted()).collect());
    }
    name.split(',').map(parse_mutant).collect()
}

fn parse_mutant(name: &str) -> Result<Mutant, String> {
    let found = Mutant::ALL.iter().copied().find(|mutant| mutant.name() == name);
    found.ok_or_else(|| {
        let names: Vec<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
        format!("unknown mutant '{name}'; valid names are all, {}", names.join(", "))
    })
}

fn run_seeds(campaign: &Campaign, trace: bool) -> bool {
    let last_shown = Mutex::new(Instant::now());
    let report = campaign.run(|progress| show(&progress, &last_shown));
    clear_line();
    for failure in &report.failures {
        if let Some(failure_report) = &failure.report {
            println!("{failure_report}");
        } else {
            println!("\nseed {}\n  VIOLATED: {}", failure.seed, failure.violations.join("; "));
        }
    }
    if trace {
        report.trace.iter().for_each(|line| println!("{line}"));
    }
    println!("{}", report.coverage);
    let rate = report.seeds as f64 / report.elapsed.as_secs_f64();
    println!(
        "{} seeds of {} s, from {}: {} failed; {:.1} s, {rate:.1} seeds/s",
        report.seeds,
        campaign.options.length.as_secs(),
        campaign.first,
        report.failures.len(),
        report.elapsed.as_secs_f64(),
    );
    // A short campaign, or one with selected faults, is not expected to cover everything.
    let options = &campaign.options;
    let has_all_faults = options.faults.is_none()
        && options.migration_faults.is_none()
        && options.actions.is_none()
        && options.damage_faults.is_none()
        && options.odd_faults.is_none();
    let needs_coverage = report.seeds >= COVERAGE_SEEDS_MIN && has_all_faults && !options.is_idle;
    let required = match options {
        RunOptions { zookeeper: true, .. } => migration_minimums(report.seeds),
        RunOptions { operator: true, .. } => operator_minimums(report.seeds),
        RunOptions { schemas: true, .. } => schema_minimums(report.seeds),
        RunOptions { mirror: true, .. } => mirror_minimums(report.seeds),
        RunOptions { damage: true, .. } => damage_minimums(report.seeds),
        RunOptions { balance: true, .. } => balancer_minimums(report.seeds),
        RunOptions { restores: true, .. } => restore_minimums(report.seeds),
        RunOptions { odd_node: true, .. } => odd_node_minimums(report.seeds),
        _ => minimums(report.seeds),
    };
    let shortfalls = match report.coverage.require(&required) {
        Err(shortfalls) if needs_coverage => shortfalls,
        _ => Vec::new(),
    };
    shortfalls.iter().for_each(|shortfalls| println!("insufficient coverage: {shortfalls}"));
    report.failures.is_empty() && shortfalls.is_empty()
}

fn run_mutants(mutants: &[Mutant], campaign: &Campaign) -> bool {
    let show = |result: &MutantResult| match &result.detected_by {
        Some(outcome) => {
            println!(
                "{:<28} caught in {:>4} seeds, by seed {}: {}",
                name(result),
                result.seeds,
                outcome.seed,
                first_line(&outcome.violations[0])
            );
        }
        None => println!("{:<28} SURVIVED {} seeds", name(result), result.seeds),
    };
    let results = test_mutants(mutants, campaign, show);
    for result in results.iter().filter(|_| campaign.options.is_traced) {
        if let Some(report) = result.detected_by.as_ref().and_then(|outcome| outcome.report.as_ref()) {
            println!("{report}");
        }
        println!("{}", result.trace.join("\n"));
    }
    results.iter().all(|result| result.detected_by.is_some())
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}

fn name(result: &MutantResult) -> String {
    format!("{:?}", result.mutant)
}

fn show(progress: &CampaignProgress, last_shown: &Mutex<Instant>) {
    let every = if std::io::stderr().is_terminal() { 1 } else { 30 };
    let Ok(mut last_shown) = last_shown.lock() else { return };
    if let Some(seed) = progress.failure {
        clear_line();
        eprintln!("seed {seed} failed; its report follows at the end");
    }
    if last_shown.elapsed() < Duration::from_secs(every) {
        return;
    }
    *last_shown = Instant::now();
    let rate = progress.done as f64 / progress.elapsed.as_secs_f64();
    clear_line();
    eprint!("{} of {} seeds, {rate:.1} seeds/s, {} failed", progress.done, progress.total, progress.failed);
    if !std::io::stderr().is_terminal() {
        eprintln!();
    }
    let _ = std::io::stderr().flush();
}

fn clear_line() {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K");
    }
}

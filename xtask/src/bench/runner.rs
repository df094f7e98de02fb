//! Runs the measurements of `cargo xtask bench peer`, which compares cman with corosync.
//!
//! Only one system runs at a time, so that they do not compete for the processors. Their order
//! rotates with each repetition. The bare network is measured too, as a reference. Each measurement
//! gives a value for one or more *figures*, which are the lines of the final table.
//!
//! Both systems run the same `libcpg` program. cman's own Rust client is measured afterwards, and
//! gets lines of its own.

use super::{
    cman::CmanCluster,
    corosync::CorosyncCluster,
    cost::{self, CallCounter},
    figure::Figure,
    loss::Loss,
    overload::{self, Aspect},
    plan::{Load, Plan, Row, SMALL_CLUSTER_MAX},
    programs::Programs,
    results::{Measured, Results},
    short_token,
    system::{self, System},
    wire,
};
use crate::interrupt::Interrupt;
use anyhow::Result;
use cman_e2e::delay::Delay;
use std::time::Duration;

/// How long a new cluster is left alone.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Measures everything in the plan. A failed measurement is recorded in the results, and only
/// Ctrl-C causes an error. `release` has the programs of cman's last release, if that is to be
/// measured too.
pub(crate) fn measure(
    plan: &Plan,
    programs: &Programs,
    release: Option<&Programs>,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut results = Results::default();
    let mut systems = vec![(Measured::Cman, programs), (Measured::Corosync, programs)];
    if let Some(release) = release {
        systems.push((Measured::Release, release));
    }

    for run in 1..=plan.repeat {
        for &nodes in &plan.nodes {
            eprintln!("run {run} of {}, {nodes} nodes", plan.repeat);
            let all = [(Measured::Wire, programs)].into_iter().chain(systems.iter().copied());
            for (measured, programs) in all {
                let results = &mut results;
                Series { plan, programs, interrupt, measured, nodes, results, groups: 0 }.run()?;
            }
        }
        systems.rotate_left(1);
    }
    Ok(results)
}

/// Runs `measure` while the network of the cluster loses datagrams.
fn with_loss<S: System>(
    cluster: &mut S,
    loss: Loss,
    measure: impl FnOnce(&S) -> Result<Vec<f64>>,
) -> Result<Vec<f64>> {
    cluster.lab_mut().loss_all(loss.percent())?;
    let values = measure(cluster);
    cluster.lab_mut().heal().and(values)
}

/// The measurements of one system with one number of nodes.
struct Series<'a> {
    plan: &'a Plan,
    programs: &'a Programs,
    interrupt: &'a Interrupt,
    measured: Measured,
    nodes: usize,
    results: &'a mut Results,
    /// How many process groups have been used. Each load sends to a new group.
    groups: u32,
}

impl Series<'_> {
    fn run(&mut self) -> Result<()> {
        match self.measured {
            Measured::Wire => self.bare_network(),
            // On two processors, 32 of its daemons form no cluster within two minutes.
            Measured::Corosync if self.nodes > SMALL_CLUSTER_MAX => Ok(()),
            Measured::Corosync => self.system::<CorosyncCluster>(),
            Measured::Release => {
                self.system::<CmanCluster>()?;
                self.rust_client()
            }
            Measured::Cman => {
                self.system::<CmanCluster>()?;
                self.rust_client()?;
                self.short_token()
            }
        }
    }

    fn includes(&self, row: Row) -> bool {
        self.plan.includes(row, self.nodes)
    }

    fn bare_network(&mut self) -> Result<()> {
        let Self { plan, programs, interrupt, nodes, .. } = *self;
        if self.includes(Row::Latency) && nodes == wire::BARE_NODES {
            for &rate in &plan.rates {
                let bare = wire::bare_daemons(rate, plan.messages, programs, interrupt);
                self.record(&[Figure::BareDaemons { rate }], &bare.map(|us| vec![us]))?;
            }
        }

        if !self.includes(Row::Wire) {
            return Ok(());
        }
        let measured = wire::measure(nodes, plan.seconds, programs, interrupt);
        let figures = [
            Figure::Multicast { nodes },
            Figure::RoundTrip { nodes, percent: 50 },
            Figure::RoundTrip { nodes, percent: 99 },
        ];
        self.record(&figures, &measured.map(|wire| vec![wire.multicast, wire.p50_us, wire.p99_us]))
    }

    fn system<S: System>(&mut self) -> Result<()> {
        let Self { plan, interrupt, nodes, .. } = *self;
        let mut cluster = None::<S>;
        if self.includes(Row::Cost) {
            self.cost(&mut cluster)?;
        }

        for (loss, load) in plan.loads(nodes) {
            let figures = Figure::of_load(nodes, load, loss);
            self.on_cluster(&mut cluster, &figures, |series, cluster| {
                with_loss(cluster, loss, |cluster| series.run_load(cluster, load))
            })?;
        }
        if self.includes(Row::Failover) {
            let figures = [Figure::Failover { nodes, token_ms: None }];
            self.on_cluster(&mut cluster, &figures, |_, cluster| {
                Ok(vec![cluster.kill_last(interrupt)?])
            })?;
        }

        // The remaining measurements form clusters of their own.
        drop(cluster);
        if self.includes(Row::Distance) {
            // The figures without a delay are the reference for the others.
            self.distance::<S>(0)?;
            for &round_trip_ms in &plan.round_trips {
                self.distance::<S>(round_trip_ms)?;
            }
        }
        if self.includes(Row::Overload) {
            self.overload()?;
        }
        Ok(())
    }

    /// Measures throughput and latency once more, with the Rust client in place of `libcpg`.
    fn rust_client(&mut self) -> Result<()> {
        let Self { plan, interrupt, nodes, .. } = *self;
        let mut cluster = None::<CmanCluster>;
        for (loss, load) in plan.loads(nodes) {
            let figures = Figure::of_load(nodes, load, loss);
            let figures: Vec<_> =
                figures.into_iter().filter_map(Figure::with_rust_client).collect();
            if figures.is_empty() {
                continue;
            }
            self.on_cluster(&mut cluster, &figures, |series, cluster| {
                with_loss(cluster, loss, |cluster| {
                    let clients = cluster.rust_clients(&series.new_group(), load)?;
                    system::run_load(clients, load, interrupt)
                })
            })?;
        }
        Ok(())
    }

    fn overload(&mut self) -> Result<()> {
        let span = Duration::from_secs(self.plan.overload_seconds);
        for &case in &self.plan.cases {
            let figure = |aspect| [Figure::Overload { case, aspect }];
            match overload::measure(self.measured, case, span, self.programs) {
                Ok(values) => {
                    for (aspect, value) in values {
                        self.record(&figure(aspect), &Ok(vec![value]))?;
                    }
                }
                Err(error) => self.record(&figure(Aspect::Losses), &Err(error))?,
            }
        }
        Ok(())
    }

    /// Measures processor time and system calls in separate runs, because `strace` slows the
    /// daemons down.
    fn cost<S: System>(&mut self, cluster: &mut Option<S>) -> Result<()> {
        let nodes = self.nodes;
        let messages = self.plan.messages;
        for rate in self.plan.rates.clone() {
            self.on_cluster(
                cluster,
                &[Figure::ProcessorTime { nodes, rate }],
                |series, cluster| {
                    let before = cost::processor_us(&cluster.daemons())?;
                    series.run_load(cluster, Load::Pace { rate, messages })?;
                    Ok(vec![
                        (cost::processor_us(&cluster.daemons())? - before) / f64::from(messages),
                    ])
                },
            )?;
        }

        let rate = self.plan.least_rate();
        self.on_cluster(cluster, &[Figure::SystemCalls { nodes, rate }], |series, cluster| {
            let daemons = cluster.daemons();
            let counter = CallCounter::attach(cluster.lab_mut(), &daemons, series.interrupt)?;
            series.run_load(cluster, Load::Pace { rate, messages })?;
            Ok(vec![counter.finish()? / f64::from(messages)])
        })
    }

    /// Measures latency and traffic on a new cluster, whose network has this round trip.
    fn distance<S: System>(&mut self, round_trip_ms: u32) -> Result<()> {
        let nodes = self.nodes;
        let rate = self.plan.least_rate();
        let messages = self.plan.messages;
        let figures = [
            Figure::DistantLatency { nodes, round_trip_ms },
            Figure::Bytes { nodes, round_trip_ms },
        ];
        self.on_cluster(&mut None::<S>, &figures, |series, cluster| {
            let round_trip = Duration::from_millis(round_trip_ms.into());
            let delay = (round_trip_ms > 0).then(|| Delay::insert(cluster.lab_mut(), round_trip));
            let _delay = delay.transpose()?;
            series.interrupt.wait(SETTLE_TIME);

            let before = cost::bytes_sent(cluster.lab_mut())?;
            let mut values = series.run_load(cluster, Load::Pace { rate, messages })?;
            // Of the latencies, only the median is wanted.
            values.truncate(1);
            values.push((cost::bytes_sent(cluster.lab_mut())? - before) / f64::from(messages));
            Ok(values)
        })
    }

    /// Measures cman with a short token timeout, after which a silent node counts as dead.
    fn short_token(&mut self) -> Result<()> {
        let Self { programs, interrupt, nodes, .. } = *self;
        if !self.includes(Row::Token) {
            return Ok(());
        }
        let token_ms = short_token::TOKEN_MS;
        let noticed = short_token::failover(nodes, programs, interrupt);
        let figure = Figure::Failover { nodes, token_ms: Some(token_ms) };
        self.record(&[figure], &noticed.map(|ms| vec![ms]))?;

        for busy in short_token::BUSY_PROCESSES {
            let count = short_token::disturbances(nodes, busy, programs, interrupt);
            self.record(
                &[Figure::Disturbances { nodes, token_ms, busy }],
                &count.map(|count| vec![count]),
            )?;
        }
        Ok(())
    }

    fn run_load(&mut self, cluster: &impl System, load: Load) -> Result<Vec<f64>> {
        let clients = cluster.clients(&self.new_group(), load)?;
        system::run_load(clients, load, self.interrupt)
    }

    fn new_group(&mut self) -> String {
        self.groups += 1;
        format!("load{}", self.groups)
    }

    /// Runs `measure`, which returns a value for each of the figures, and records the result. A
    /// cluster is formed if there is none. A failure may leave the cluster broken, so it is kept
    /// for the next measurement only after a success.
    fn on_cluster<S: System>(
        &mut self,
        cluster: &mut Option<S>,
        figures: &[Figure],
        measure: impl FnOnce(&mut Self, &mut S) -> Result<Vec<f64>>,
    ) -> Result<()> {
        let formed = match cluster.take() {
            Some(existing) => Ok(existing),
            None => S::form(self.nodes, self.programs, self.interrupt)
                .inspect(|_| self.interrupt.wait(SETTLE_TIME)),
        };
        let outcome = formed.and_then(|mut formed| {
            let values = measure(self, &mut formed)?;
            *cluster = Some(formed);
            Ok(values)
        });
        self.record(figures, &outcome)
    }

    fn record(&mut self, figures: &[Figure], outcome: &Result<Vec<f64>>) -> Result<()> {
        // A measurement that Ctrl-C has ended must not be recorded as a failure.
        self.interrupt.check()?;
        let measured = self.measured;
        match outcome {
            Ok(values) => {
                for (&figure, &value) in figures.iter().zip(values) {
                    eprintln!("  {measured}: {figure}: {value:.1} {}", figure.unit());
                    self.results.add_value(figure, measured, value);
                }
            }
            Err(error) => {
                let why = format!("{error:#}");
                for &figure in figures {
                    eprintln!("  {measured}: {figure}: failed: {why}");
                    self.results.add_failure(figure, measured, &why);
                }
            }
        }
        Ok(())
    }
}

//! Everything in turn.

use super::{
    cman::CmanCluster,
    corosync::CorosyncCluster,
    cost::{self, CallCounter},
    figure::Figure,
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
const REST: Duration = Duration::from_secs(1);

/// Measures everything in the plan. A failed measurement is a result, an interrupt is an error.
/// `release`: the same programs with those of the last release.
pub(crate) fn measure(
    plan: &Plan,
    programs: &Programs,
    release: Option<&Programs>,
    interrupt: &Interrupt,
) -> Result<Results> {
    let mut results = Results::default();
    let mut systems = vec![(Measured::Cman, programs), (Measured::Corosync, programs)];
    systems.extend(release.map(|programs| (Measured::Release, programs)));
    for run in 1..=plan.repeat {
        for &nodes in &plan.nodes {
            eprintln!("run {run} of {}, {nodes} nodes", plan.repeat);
            let all = [(Measured::Wire, programs)].into_iter().chain(systems.iter().copied());
            for (measured, programs) in all {
                let results = &mut results;
                Turn { plan, programs, interrupt, measured, nodes, results, groups: 0 }.run()?;
            }
        }
        // Each is first as often as the others.
        systems.rotate_left(1);
    }
    Ok(results)
}

/// The measurements of one system with one number of nodes.
struct Turn<'a> {
    plan: &'a Plan,
    programs: &'a Programs,
    interrupt: &'a Interrupt,
    measured: Measured,
    nodes: usize,
    results: &'a mut Results,
    /// Groups used so far: each load has one of its own.
    groups: u32,
}

impl Turn<'_> {
    fn run(&mut self) -> Result<()> {
        match self.measured {
            Measured::Wire => self.machine(),
            // On two processors, 32 of its daemons form no cluster within two minutes.
            Measured::Corosync if self.nodes > SMALL_CLUSTER_MAX => Ok(()),
            Measured::Corosync => self.system::<CorosyncCluster>(),
            Measured::Release => self.system::<CmanCluster>(),
            Measured::Cman => self.system::<CmanCluster>().and_then(|()| self.short_token()),
        }
    }

    fn includes(&self, row: Row) -> bool {
        self.plan.includes(row, self.nodes)
    }

    fn machine(&mut self) -> Result<()> {
        let Self { plan, programs, interrupt, nodes, .. } = *self;
        if self.includes(Row::Latency) && nodes == wire::BARE_NODES {
            for &rate in &plan.rates {
                let bare = wire::bare_daemons(rate, plan.messages, programs, interrupt);
                self.note(&[Figure::BareDaemons { rate }], &bare.map(|us| vec![us]))?;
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
        self.note(&figures, &measured.map(|wire| vec![wire.multicast, wire.p50_us, wire.p99_us]))
    }

    fn system<S: System>(&mut self) -> Result<()> {
        let Self { plan, interrupt, nodes, .. } = *self;
        let mut cluster = None::<S>;
        if self.includes(Row::Cost) {
            self.cost(&mut cluster)?;
        }
        for (loss, load) in plan.loads(nodes) {
            let figures = Figure::of_load(nodes, load, loss);
            self.on(&mut cluster, &figures, |turn, cluster| {
                cluster.lab_mut().loss_all(loss.percent())?;
                let values = turn.load(cluster, load);
                cluster.lab_mut().heal().and(values)
            })?;
        }
        if self.includes(Row::Failover) {
            let figures = [Figure::Failover { nodes, token_ms: None }];
            self.on(&mut cluster, &figures, |_, cluster| Ok(vec![cluster.kill_last(interrupt)?]))?;
        }
        drop(cluster);
        if self.includes(Row::Distance) {
            let mut round_trips = [0].iter().chain(&plan.round_trips);
            round_trips.try_for_each(|&ms| self.distance::<S>(ms))?;
        }
        if self.includes(Row::Overload) {
            self.overload()?;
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
                        self.note(&figure(aspect), &Ok(vec![value]))?;
                    }
                }
                Err(error) => self.note(&figure(Aspect::Losses), &Err(error))?,
            }
        }
        Ok(())
    }

    /// `strace` slows the daemons down, so the two figures have a load each.
    fn cost<S: System>(&mut self, cluster: &mut Option<S>) -> Result<()> {
        let (nodes, messages) = (self.nodes, self.plan.messages);
        for rate in self.plan.rates.clone() {
            self.on(cluster, &[Figure::ProcessorTime { nodes, rate }], |turn, cluster| {
                let before = cost::processor_us(&cluster.daemons())?;
                turn.load(cluster, Load::Pace { rate, messages })?;
                Ok(vec![(cost::processor_us(&cluster.daemons())? - before) / f64::from(messages)])
            })?;
        }
        let rate = self.plan.least_rate();
        self.on(cluster, &[Figure::SystemCalls { nodes, rate }], |turn, cluster| {
            let daemons = cluster.daemons();
            let counter = CallCounter::attach(cluster.lab_mut(), &daemons, turn.interrupt)?;
            turn.load(cluster, Load::Pace { rate, messages })?;
            Ok(vec![counter.finish()? / f64::from(messages)])
        })
    }

    fn distance<S: System>(&mut self, round_trip_ms: u32) -> Result<()> {
        let (nodes, rate, messages) = (self.nodes, self.plan.least_rate(), self.plan.messages);
        let figures = [
            Figure::DistantLatency { nodes, round_trip_ms },
            Figure::Bytes { nodes, round_trip_ms },
        ];
        self.on(&mut None::<S>, &figures, |turn, cluster| {
            let round_trip = Duration::from_millis(round_trip_ms.into());
            let delay = (round_trip_ms > 0).then(|| Delay::insert(cluster.lab_mut(), round_trip));
            let _delay = delay.transpose()?;
            turn.interrupt.wait(REST);
            let before = cost::bytes_sent(cluster.lab_mut())?;
            let mut values = turn.load(cluster, Load::Pace { rate, messages })?;
            values.truncate(1);
            values.push((cost::bytes_sent(cluster.lab_mut())? - before) / f64::from(messages));
            Ok(values)
        })
    }

    fn short_token(&mut self) -> Result<()> {
        let Self { programs, interrupt, nodes, .. } = *self;
        if !self.includes(Row::Token) {
            return Ok(());
        }
        let token_ms = short_token::TOKEN_MS;
        let noticed = short_token::failover(nodes, programs, interrupt);
        let figure = Figure::Failover { nodes, token_ms: Some(token_ms) };
        self.note(&[figure], &noticed.map(|ms| vec![ms]))?;
        for busy in short_token::BUSY_PROCESSES {
            let count = short_token::disturbances(nodes, busy, programs, interrupt);
            self.note(
                &[Figure::Disturbances { nodes, token_ms, busy }],
                &count.map(|it| vec![it]),
            )?;
        }
        Ok(())
    }

    fn load(&mut self, cluster: &impl System, load: Load) -> Result<Vec<f64>> {
        self.groups += 1;
        system::load(cluster.clients(&format!("load{}", self.groups), load)?, load, self.interrupt)
    }

    /// Measures figures on the cluster, which is formed if there is none. A measurement that fails
    /// may leave a sick cluster, so the next one gets a new one.
    fn on<S: System>(
        &mut self,
        cluster: &mut Option<S>,
        figures: &[Figure],
        measure: impl FnOnce(&mut Self, &mut S) -> Result<Vec<f64>>,
    ) -> Result<()> {
        let form = || {
            let formed = S::form(self.nodes, self.programs, self.interrupt);
            formed.inspect(|_| self.interrupt.wait(REST))
        };
        let outcome = cluster
            .take()
            .map_or_else(form, Ok)
            .and_then(|mut formed| measure(self, &mut formed).inspect(|_| *cluster = Some(formed)));
        self.note(figures, &outcome)
    }

    fn note(&mut self, figures: &[Figure], outcome: &Result<Vec<f64>>) -> Result<()> {
        // An interrupted measurement did not fail.
        self.interrupt.check()?;
        let measured = self.measured;
        match outcome {
            Ok(values) => {
                for (&figure, &value) in figures.iter().zip(values) {
                    eprintln!("  {measured}: {figure}: {value:.1} {}", figure.unit());
                    self.results.value(figure, measured, value);
                }
            }
            Err(error) => {
                let why = format!("{error:#}");
                for &figure in figures {
                    eprintln!("  {measured}: {figure}: failed: {why}");
                    self.results.failure(figure, measured, &why);
                }
            }
        }
        Ok(())
    }
}

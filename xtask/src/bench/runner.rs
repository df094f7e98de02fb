//! Everything in turn.

use super::{
    cman::CmanCluster,
    corosync::CorosyncCluster,
    figure::Figure,
    plan::{Plan, Row},
    programs::Programs,
    results::{Measured, Results},
    system::{self, System},
    wire,
};
use crate::sandbox::interrupt::Interrupt;
use anyhow::Result;
use std::time::Duration;

/// How long a new cluster is left alone.
const REST: Duration = Duration::from_secs(1);

/// Measures everything in the plan. A failed measurement is a result, an interrupt is an error.
pub(crate) fn measure(plan: &Plan, programs: &Programs, interrupt: &Interrupt) -> Result<Results> {
    let mut runner =
        BenchRunner { plan, programs, interrupt, results: Results::default(), groups: 0 };
    for run in 1..=plan.repeat {
        for &rate in plan.rates.iter().filter(|_| plan.includes(Row::Latency)) {
            runner.latency_of_machine(rate)?;
        }
        for &nodes in &plan.nodes {
            eprintln!("run {run} of {}, {nodes} nodes", plan.repeat);
            if plan.includes(Row::Wire) {
                runner.wire(nodes)?;
            }
            // Each is first as often as the other.
            if run % 2 == 1 {
                runner.system::<CmanCluster>(Measured::Cman, nodes)?;
                runner.system::<CorosyncCluster>(Measured::Corosync, nodes)?;
            } else {
                runner.system::<CorosyncCluster>(Measured::Corosync, nodes)?;
                runner.system::<CmanCluster>(Measured::Cman, nodes)?;
            }
        }
    }
    Ok(runner.results)
}

struct BenchRunner<'a> {
    plan: &'a Plan,
    programs: &'a Programs,
    interrupt: &'a Interrupt,
    results: Results,
    /// Groups used so far: each load has one of its own.
    groups: u32,
}

impl BenchRunner<'_> {
    fn latency_of_machine(&mut self, rate: u32) -> Result<()> {
        let Self { plan, programs, interrupt, .. } = *self;
        let chain = wire::wake_ups(rate, plan.messages, programs, interrupt);
        self.note(&[Figure::WakeUps { rate }], Measured::Wire, &chain.map(|us| vec![us]))?;
        let bare = wire::bare_daemons(rate, plan.messages, programs, interrupt);
        self.note(&[Figure::BareDaemons { rate }], Measured::Wire, &bare.map(|us| vec![us]))
    }

    fn wire(&mut self, nodes: usize) -> Result<()> {
        let measured = wire::measure(nodes, self.plan.seconds, self.programs, self.interrupt);
        let figures = [
            Figure::Multicast { nodes },
            Figure::RoundTrip { nodes, percent: 50 },
            Figure::RoundTrip { nodes, percent: 99 },
        ];
        let values = measured.map(|wire| vec![wire.multicast, wire.p50_us, wire.p99_us]);
        self.note(&figures, Measured::Wire, &values)
    }

    /// All of one side. A load that fails may leave a sick cluster, so the next one gets a new
    /// one.
    fn system<S: System>(&mut self, measured: Measured, nodes: usize) -> Result<()> {
        let mut cluster = None;
        for (loss, load) in self.plan.loads() {
            self.groups += 1;
            let group = format!("load{}", self.groups);
            let outcome = match self.formed::<S>(cluster.take(), nodes) {
                Ok(mut formed) => {
                    formed.lab_mut().loss_all(loss.percent())?;
                    let clients = formed.clients(&group, load)?;
                    let values = system::load(clients, load, self.interrupt);
                    formed.lab_mut().heal()?;
                    cluster = values.is_ok().then_some(formed);
                    values
                }
                Err(error) => Err(error),
            };
            self.note(&Figure::of_load(nodes, load, loss), measured, &outcome)?;
        }
        if self.plan.includes(Row::Failover) {
            let formed = self.formed::<S>(cluster, nodes);
            let outcome = formed.and_then(|mut formed| formed.kill_last(self.interrupt));
            self.note(&[Figure::Failover { nodes }], measured, &outcome.map(|ms| vec![ms]))?;
        }
        Ok(())
    }

    fn formed<S: System>(&self, cluster: Option<S>, nodes: usize) -> Result<S> {
        if let Some(cluster) = cluster {
            return Ok(cluster);
        }
        let formed = S::form(nodes, self.programs, self.interrupt)?;
        self.interrupt.wait(REST);
        Ok(formed)
    }

    fn note(
        &mut self,
        figures: &[Figure],
        measured: Measured,
        outcome: &Result<Vec<f64>>,
    ) -> Result<()> {
        // An interrupted measurement did not fail.
        self.interrupt.check()?;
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

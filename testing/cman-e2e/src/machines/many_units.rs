//! Tests the failover of many services at once, whose systemd units ignore SIGTERM.
//!
//! The services run on n1 or n2 of three machines. The one that runs them is the *holder*, and the
//! other is the *standby*. They have no fencing, so a holder that is cut off must kill all units by
//! itself before the standby starts them.

use super::{Machines, overlaps::OverlapWatch};
use anyhow::{Context, Result};
use std::time::Duration;

/// How long all units may take to start on a busy machine.
const START_MAX: Duration = Duration::from_secs(120);

/// A script that installs the unit template `stubborn@`, whose process ignores SIGTERM.
const INSTALL_UNIT: &str = r"ln -s /bin/sleep /usr/local/bin/stubborn
printf '[Service]\nExecStart=env --ignore-signal=TERM stubborn infinity\n' \
    >/etc/systemd/system/stubborn@.service
systemctl daemon-reload";

/// A script that adds `$count` services. It drains n2, which makes it refuse services. Otherwise n2
/// would take those that n1 is slow to start.
const ADD_SERVICES: &str = r#"
cman service add s1 --unit stubborn@1 --nodes n1,n2 --fencing off
cman node drain n2
for n in $(seq 2 $count); do
    echo "<service name='s$n' unit='stubborn@$n' nodes='n1,n2' fencing='off'/>"
done >more
cman config show | sed '/<services>/r more' >many.conf
cman config apply many.conf"#;

/// A script that prints the CPU use of `cman-services` and of systemd over 20 s, including that of
/// their ended children. A tick is 10 ms, so ticks per second equal percent of a core.
const MEASURE_CPU: &str = r#"
ticks() { awk '{ print $14 + $15 + $16 + $17 }' /proc/$keeper/stat /proc/1/stat; }
keeper=$(systemctl show --property=MainPID --value cman-services)
before=$(ticks); sleep 20; after=$(ticks)
echo $before $after | awk '{ print ($3 - $1) / 20, ($4 - $2) / 20 }'"#;

/// Services that all run on one machine.
#[derive(Debug)]
pub struct ManyUnits {
    count: usize,
    holder: usize,
}

impl ManyUnits {
    /// Adds the services, and waits until n1 runs them and n2 is ready.
    pub fn add(machines: &Machines, count: usize) -> Result<Self> {
        let units = Self { count, holder: 1 };
        machines.run_on(&[1, 2], INSTALL_UNIT)?;
        let has_formed = "cman_tool wait -q -t 1 && test $(cman_tool nodes | grep -c ' M ') = 3";
        machines.repeat(1, has_formed, START_MAX)?;

        machines.run(1, &format!("count={count}; {ADD_SERVICES}"))?;
        units.wait_for_holder(machines)?;
        machines.run(1, "cman node resume n2")?;
        units.wait_for_standby(machines)?;
        Ok(units)
    }

    /// Cuts the holder off until the other machine runs all units. Returns the seconds between the
    /// last old process and the first new one; an overlap is negative.
    pub fn cut(&mut self, machines: &mut Machines) -> Result<f64> {
        let old = self.holder;
        let new = if old == 1 { 2 } else { 1 };

        let watch = OverlapWatch::start(machines, &[old, new]);
        machines.lab.partition(&[&[old], &[new, 3]])?;
        self.holder = new;
        self.wait_for_holder(machines)?;
        machines.repeat(old, "! pgrep -x stubborn", START_MAX)?;
        let gap = watch.gap("stubborn", old, new).context("the watch has missed the units")?;
        drop(watch);

        machines.lab.heal()?;
        self.wait_for_standby(machines)?;
        Ok(gap)
    }

    /// Waits until the holder runs the processes of all units.
    fn wait_for_holder(&self, machines: &Machines) -> Result<()> {
        let script = format!("pgrep -cx stubborn | tee /dev/stderr | grep -x {}", self.count);
        machines.repeat(self.holder, &script, START_MAX)
    }

    /// Waits until every service is listed as running, with a standby.
    fn wait_for_standby(&self, machines: &Machines) -> Result<()> {
        let ready = r#"cman service list --json | grep -o '"running"[^}]*"standby":."n' | wc -l"#;
        machines.repeat(
            3,
            &format!("{ready} | tee /dev/stderr | grep -x {}", self.count),
            START_MAX,
        )
    }
}

/// Measures the CPU use of `cman-services` (the keeper) and of systemd on each of these machines,
/// for 20 s. Returns both in percent of one core.
pub fn idle_percents(machines: &Machines, numbers: &[usize]) -> Result<Vec<(f64, f64)>> {
    let parse = |printed: &String| {
        let (keeper, systemd) = printed.trim().split_once(' ').context("expected two numbers")?;
        Ok((keeper.parse()?, systemd.parse()?))
    };
    machines.run_on(numbers, MEASURE_CPU)?.iter().map(parse).collect()
}

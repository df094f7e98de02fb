//! Many services without fencing whose units ignore SIGTERM, on n1 and n2 of three machines.

use super::{Machines, overlaps::OverlapWatch};
use anyhow::{Context, Result};
use std::time::Duration;

/// The time in which all units start on a busy machine.
const START_MAX: Duration = Duration::from_secs(120);

const UNIT: &str = r"ln -s /bin/sleep /usr/local/bin/stubborn
printf '[Service]\nExecStart=env --ignore-signal=TERM stubborn infinity\n' \
    >/etc/systemd/system/stubborn@.service
systemctl daemon-reload";

/// The drain keeps n2 from taking the services for which n1 is late.
const ADD: &str = r#"
cman service add s1 --unit stubborn@1 --nodes n1,n2 --fencing off
cman node drain n2
for n in $(seq 2 $count); do
    echo "<service name='s$n' unit='stubborn@$n' nodes='n1,n2' fencing='off'/>"
done >more
cman config show | sed '/<services>/r more' >many.conf
cman config apply many.conf"#;

/// A tick is 10 ms, so the ticks of a second are percents. They include ended children.
const PERCENTS: &str = r#"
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
    ///
    /// # Errors
    /// Fails when the machines form no cluster, or the units do not start.
    pub fn add(machines: &Machines, count: usize) -> Result<Self> {
        let units = Self { count, holder: 1 };
        machines.run_on(&[1, 2], UNIT)?;
        let is_whole = "cman_tool wait -q -t 1 && test $(cman_tool nodes | grep -c ' M ') = 3";
        machines.repeat(1, is_whole, START_MAX)?;
        machines.run(1, &format!("count={count}; {ADD}"))?;
        units.wait_for_holder(machines)?;
        machines.run(1, "cman node resume n2")?;
        units.wait_for_standby(machines)?;
        Ok(units)
    }

    /// Cuts the holder off until the other machine runs all units. Returns the seconds between the
    /// last old process and the first new one; an overlap is negative.
    ///
    /// # Errors
    /// Fails when the units do not move, or the former holder does not become ready again.
    pub fn cut(&mut self, machines: &mut Machines) -> Result<f64> {
        let (old, new) = (self.holder, 3 - self.holder);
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

    fn wait_for_holder(&self, machines: &Machines) -> Result<()> {
        let script = format!("pgrep -cx stubborn | tee /dev/stderr | grep -x {}", self.count);
        machines.repeat(self.holder, &script, START_MAX)
    }

    fn wait_for_standby(&self, machines: &Machines) -> Result<()> {
        let ready = r#"cman service list --json | grep -o '"running"[^}]*"standby":."n' | wc -l"#;
        machines.repeat(
            3,
            &format!("{ready} | tee /dev/stderr | grep -x {}", self.count),
            START_MAX,
        )
    }
}

/// The percents of a core that the keeper and systemd use on each of these machines, in 20 s.
///
/// # Errors
/// Fails when a keeper ends.
pub fn idle_percents(machines: &Machines, of: &[usize]) -> Result<Vec<(f64, f64)>> {
    let parse = |printed: &String| {
        let (keeper, systemd) = printed.trim().split_once(' ').context("expected two numbers")?;
        Ok((keeper.parse()?, systemd.parse()?))
    };
    machines.run_on(of, PERCENTS)?.iter().map(parse).collect()
}

//! Tests which systemd units belong to a service (KP-14), and the files that put several steps in
//! order (KP-30).
//!
//! A service is configured with one unit, but its parts, triggers and mounts move with it. Each
//! test describes some units in a short notation, which [`unit`] explains. An *obstacle* is a
//! reason why the service cannot start, and a *remark* is a warning for the operator.

use super::*;
use crate::steps::{Paths, StepList, unit_files};
use cman_config::{Agent, Step};
use std::{collections::BTreeMap, convert::Infallible};

/// A stand-in for systemd, with the definitions of all units. It adds the reverse dependencies of
/// `PartOf=`, `Wants=` and `Requires=`, but not those of triggers, as if systemd had not loaded any
/// timer.
struct Files(Vec<Definition>);

impl Catalog for Files {
    type Error = Infallible;

    fn definition(&mut self, name: &str) -> Result<Definition, Infallible> {
        // The units that have `name` in the given list of dependencies.
        let naming = |list: fn(&Dependencies) -> Vec<&String>| {
            let has_dependency =
                |unit: &&Definition| list(&unit.dependencies).iter().any(|named| *named == name);
            self.0.iter().filter(has_dependency).map(|unit| unit.name.clone()).collect()
        };
        let load_problem = Some(format!("{name} does not exist"));
        let missing = Definition { name: name.into(), load_problem, ..Definition::default() };
        Ok(Definition {
            parts: naming(|dependencies| dependencies.part_of.iter().collect()),
            pulled_in_by: naming(|dependencies| dependencies.pulled_in().collect()),
            ..self.0.iter().find(|unit| unit.name == name).cloned().unwrap_or(missing)
        })
    }
}

/// Parses a unit from its name and its settings, separated by commas. `Requires` implies `After`,
/// `Stop` is a shell script, and `remains` stands for `RemainAfterExit=yes`.
fn unit(text: &str) -> Definition {
    let mut settings = text.split(", ");
    let name = settings.next().unwrap().to_owned();
    let mount = name.strip_suffix(".mount").map(|stem| Mount {
        device: "/dev/sdb".into(),
        directory: format!("/{}", stem.replace('-', "/")),
        file_system: "ext4".into(),
    });
    let mut unit = Definition { name, has_file: true, mount, ..Definition::default() };
    for (key, value) in settings.map(|setting| setting.split_once('=').unwrap_or((setting, ""))) {
        let names = || value.split(' ').map(str::to_owned).collect();
        match key {
            "Requires" => {
                unit.dependencies.requires = names();
                unit.after = names();
            }
            "After" => unit.after = names(),
            "Wants" => unit.dependencies.wants = names(),
            "PartOf" => unit.dependencies.part_of = names(),
            "Triggers" => unit.dependencies.triggers = names(),
            "Type" => unit.mount.as_mut().unwrap().file_system = value.into(),
            "Start" => unit.start.push(CommandLine(names())),
            "Stop" => {
                unit.stop.push(CommandLine(vec!["/bin/sh".into(), "-ec".into(), value.into()]))
            }
            "remains" => unit.remains = true,
            "enabled" => unit.is_enabled = true,
            _ => panic!("{key}"),
        }
    }
    unit
}

fn read_as(name: &str, units: &[&str], former: &Former) -> Composition {
    let mut files = Files(units.iter().copied().map(unit).collect());
    let Ok(boot) = Boot::read(&mut files);
    let Ok(composition) = Composition::read(&mut files, &boot, name, former);
    composition
}

/// The composition of a service that is configured with the first of these units.
fn read(units: &[&str]) -> Composition {
    read_as(&unit(units[0]).name, units, &Former::default())
}

/// The names of the units of a service that have a property, in the order in which they stop.
fn names(composition: &Composition, has: fn(&ServiceUnit) -> bool) -> Vec<&str> {
    composition.units.iter().filter(|unit| has(unit)).map(|unit| unit.name.as_str()).collect()
}

/// A mount belongs to the service if the service pulls it in, directly or through a unit that
/// nothing else needs (KP-14).
#[test]
fn only_the_mounts_that_exist_for_a_service_belong_to_it() {
    let found = read(&[
        "db.service, Requires=a-own.mount home.mount tmp.mount net.mount keys.service",
        "backup.service, Requires=a-own.mount",
        "keys.service, Requires=keys.mount",
        "local-fs.target, Wants=home.mount",
        "a-own.mount",
        "keys.mount",
        "home.mount",
        "tmp.mount",
        "net.mount, Type=gfs2",
    ]);

    // The boot wants /home, /tmp belongs to the operating system, and GFS2 is shared.
    assert_eq!(names(&found, |_| true), ["db.service", "a-own.mount", "keys.mount"]);
    // The operator is warned that neither /home nor `keys.service` moves with the service.
    let [Remark::General(mount), Remark::General(helper), ..] = &found.remarks[..] else {
        panic!("{found:?}")
    };
    assert!(
        mount.starts_with("/home is mounted regardless") && helper.contains("PartOf=db.service")
    );
    // All mounts of these tests have the device /dev/sdb.
    assert_eq!(found.needed_files, [("/dev/sdb".to_owned(), "a-own.mount".to_owned())]);
}

/// Otherwise a timer or a socket could start the unit on a node without the lock (KP-14).
#[test]
fn a_trigger_and_its_unit_belong_together() {
    let [timer, job] = ["job.timer, Triggers=job.service, enabled", "job.service"];
    let found = read(&[timer, job]);
    assert_eq!(names(&found, |unit| unit.is_on_demand), ["job.service"]);
    assert_eq!(names(&found, |unit| unit.must_stay), ["job.timer"]);
    // If the service is configured with the job instead, cman starts the enabled timer too.
    assert_eq!(names(&read(&[job, timer]), |unit| unit.is_started), ["job.service", "job.timer"]);

    // The unit of a single connection comes and goes, so no drop-in blocks it.
    let found = read(&["a.socket, Triggers=a@7.service", "a@7.service"]);
    assert_eq!(names(&found, |unit| !unit.is_blocked), ["a@7.service"]);
}

/// A wrapper runs nothing itself. It wants `pg@a`, but not `pg@b` (KP-14).
#[test]
fn the_wanted_parts_of_a_wrapper_have_to_run() {
    let wrapper = "pg.service, Start=/bin/true, remains, Wants=pg@a.service";
    let found =
        read(&[wrapper, "pg@a.service, PartOf=pg.service", "pg@b.service, PartOf=pg.service"]);
    assert_eq!(names(&found, |unit| !unit.must_stay), ["pg@b.service"]);
    assert!(
        matches!(&found.remarks[..], [Remark::General(text)] if text.contains("only a wrapper"))
    );
}

/// cman cannot kill the container, and has to wait for `docker stop` (KP-14).
#[test]
fn a_docker_container_needs_time_to_stop_because_it_is_outside_of_its_unit() {
    let found = read(&["c.service, Start=/usr/bin/docker run c, Stop=docker stop c"]);
    assert!(found.units[0].is_engine_client);
    assert!(matches!(&found.remarks[..], [Remark::NeedsTime(text)] if text.contains("(docker)")));
}

/// A quadlet is a unit that Podman generates. Its option `--cgroups` keeps the container in the
/// unit's control group (KP-14).
#[test]
fn the_container_of_a_quadlet_is_in_its_unit() {
    let remarks =
        |options| read(&[&format!("c.service, Start=/bin/podman run {options} c")]).remarks;
    assert_eq!(remarks("--cgroups=split -d"), []);
    assert_eq!(remarks("--cgroups disabled -d"), []);
    assert!(matches!(&remarks("-d")[..], [Remark::NeedsTime(text)] if text.contains("(podman)")));
}

/// Only a literal directory counts: neither a device, nor a path with a variable (KP-14).
#[test]
fn a_directory_that_a_stop_command_unmounts_belongs_to_the_service() {
    let found = read(&["a.service, Stop=sync /a && /bin/umount -f /srv/my-data/ /dev/sdb /srv/$X"]);
    assert_eq!(names(&found, |_| true), ["a.service", "srv-my\\x2ddata.mount"]);
    assert_eq!(found.units[1].directory.as_deref(), Some("/srv/my-data"));
}

/// A *helper* is a unit that only this service pulls in, like `prepare.service`. The boot only
/// wants `export.mount`, so it can do without `data.mount` (KP-14).
#[test]
fn a_mount_behind_helpers_or_below_an_optional_mount_of_the_boot_belongs_to_the_service() {
    let found = read(&[
        "all.target, Wants=a.service b.service",
        "a.service, PartOf=all.target, Requires=prepare.service",
        "b.service, PartOf=all.target, Requires=prepare.service",
        "prepare.service, Requires=storage.target",
        "storage.target, Requires=data.mount",
        "local-fs.target, Wants=export.mount",
        "export.mount, Requires=data.mount",
        "data.mount",
    ]);
    assert_eq!(names(&found, |unit| unit.directory.is_some()), ["data.mount"]);
}

/// cman blocks the units of a service on all nodes but one, which would break their boot (KP-15).
#[test]
fn a_unit_that_the_boot_needs_cannot_be_a_service() {
    for need in ["network-online.target, Wants=a.service", "multi-user.target, Requires=a.service"]
    {
        let found = read(&["a.service", need]);
        assert!(found.units.is_empty() && found.obstacle.unwrap().contains("to boot"));
    }
    assert_eq!(read(&["a.service", "multi-user.target, Wants=a.service"]).obstacle, None);
}

/// The configuration names `alias.service`, which no longer exists. `Former` is what cman remembers
/// of the service (KP-14).
#[test]
fn a_service_keeps_its_main_unit_and_its_running_units_after_its_alias_has_vanished() {
    let former = Former {
        main: Some("real.service".into()),
        running: ["old.mount".into()].into(),
        units: ["gone.service".into()].into(),
    };
    let found = read_as("alias.service", &["real.service", "old.mount", "gone.service"], &former);
    assert_eq!(
        (names(&found, |_| true), &found.obstacle),
        (vec!["old.mount", "real.service"], &None)
    );
}

/// A mount is foreign if it belongs to another service (KP-14).
#[test]
fn a_missing_or_foreign_mount_is_an_obstacle() {
    let [a, b] = ["a.service, Requires=d.mount", "b.service, Requires=d.mount"];
    assert_eq!(read(&[a]).obstacle.unwrap(), "d.mount does not exist");

    // Both services need the same mount, and `a` has it.
    let mut second = read(&[b, "d.mount"]);
    assert!(second.cede_to(&read(&[a, "d.mount"]), "a"));
    assert_eq!(names(&second, |_| true), ["b.service"]);
    assert!(second.obstacle.unwrap().starts_with("d.mount belongs to the service a"));
}

/// The second service gives the part up, and can still start without it (KP-14).
#[test]
fn an_enabled_part_of_two_services_runs_with_the_first() {
    let part = "logs.service, PartOf=a.service b.service, enabled";
    let first = read(&["a.service", part]);
    let mut second = read(&["b.service", part]);

    assert_eq!(names(&first, |unit| unit.is_started), ["a.service", "logs.service"]);
    assert!(second.cede_to(&first, "a") && second.obstacle.is_none());
}

/// The units and the generated files of a service whose first step is an OCF agent. `steps` names
/// the units that follow it, and `units` defines all units.
fn after_an_agent(steps: &[&str], units: &[&str]) -> (Composition, BTreeMap<String, String>) {
    let agent = Step::Agent(Agent::new("lvm", vec![("password".into(), "hush".into())]));
    let steps = [agent].into_iter().chain(steps.iter().map(|&name| Step::Unit(name.into())));
    let list = StepList::new("db", &Vec::from_iter(steps)).unwrap();
    let mut files = Files(units.iter().copied().map(unit).collect());
    let Ok(boot) = Boot::read(&mut files);
    let Ok(composition) = Composition::of_steps(&mut files, &boot, &list, &Former::default());
    let paths = Paths { program: "/keeper", store: "/run/a \"%$", permits: "/permits" };
    let files = unit_files(&list, &composition, paths);
    (composition, files)
}

/// The steps are an agent, `pg.service` with its part `pg@1.service`, and `web.service` (KP-30).
#[test]
fn the_parts_of_a_step_keep_its_place_in_the_order() {
    let units =
        ["pg.service, Wants=pg@1.service", "pg@1.service, PartOf=pg.service", "web.service"];
    let (composition, files) = after_an_agent(&["pg.service", "web.service"], &units);
    let blocked = names(&composition, |unit| unit.is_blocked);
    // The order of stopping is the target, `web`, the two units of `pg`, and the agent.
    let agent_unit = blocked[4];
    assert_eq!(blocked[..2], ["cman-service-db.target", "web.service"]);
    assert_eq!((agent_unit, &composition.obstacle), ("cman-service-db-1.service", &None));

    // The instance `pg@1` is not a step itself, but starts after the agent and before `web`.
    let drop_in = |unit| &files[&format!("{unit}.service.d/cman-service-db.conf")];
    assert!(
        drop_in("pg@1").contains("Requires=cman-service-db-1.service\nAfter=cman-service-db-1")
    );
    assert!(drop_in("web").contains("After=pg.service pg@1.service\n"));

    // The generated unit escapes the special characters of its path, and has no password.
    assert!(files[agent_unit].contains(r#"ExecStart="/keeper" step "/run/a \x22%%$$" 1 start"#));
    assert!(!files.values().any(|text| text.contains("hush")));
}

/// Such a unit must keep starting at boot, even if a step names it (KP-30).
#[test]
fn a_unit_of_the_boot_gets_no_drop_in() {
    let units = ["sysinit.target, Wants=udev.service", "udev.service"];
    let (composition, files) = after_an_agent(&["udev.service"], &units);
    assert!(composition.obstacle.unwrap().contains("needs udev.service to boot"));
    assert!(!files.keys().any(|name| name.starts_with("udev")));
    assert!(!files["cman-service-db.target"].contains("Wants=udev"));
}

/// The obstacle of a service with the steps `a.service` and `b.service`.
fn obstacle_of_a_and_b(units: &[&str]) -> Option<String> {
    after_an_agent(&["a.service", "b.service"], units).0.obstacle
}

/// The steps say a before b, but the unit files say the opposite, which would be a cycle (KP-30).
#[test]
fn a_unit_that_starts_after_a_later_step_is_an_obstacle() {
    let direct = obstacle_of_a_and_b(&["a.service, After=b.service", "b.service"]);
    let advice = "list b.service before a.service";
    assert_eq!(direct.unwrap(), format!("systemd starts a.service after b.service; {advice}"));

    let indirect = obstacle_of_a_and_b(&[
        "a.service, Requires=x.service",
        "x.service, Requires=y.service",
        "y.service, After=b1.service x.service",
        "b.service, Wants=b1.service",
        "b1.service, PartOf=b.service",
    ]);
    let expected = format!("systemd starts a.service after b1.service (via x.service); {advice}");
    assert_eq!(indirect.unwrap(), expected);
}

/// `x.service` would close a cycle, but systemd does not start it: either nothing pulls it in, or
/// it has been running since the boot (KP-30).
#[test]
fn an_order_among_units_that_do_not_start_is_no_obstacle() {
    assert_eq!(obstacle_of_a_and_b(&["a.service", "b.service, After=a.service"]), None);

    let unwanted = ["a.service, After=x.service", "x.service, After=b.service", "b.service"];
    assert_eq!(obstacle_of_a_and_b(&unwanted), None);

    let running =
        ["a.service, Requires=x.service", "x.service, After=b.service, enabled", "b.service"];
    assert_eq!(obstacle_of_a_and_b(&running), None);
}

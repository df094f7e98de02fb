//! Tests the alarms about the two copies of a DRBD service. Each of the nodes n1 and n2 reports the
//! state of its copy and of its connection. A copy is *discarded* if an operator has decided to
//! continue with the other one.

use crate::copies::{Report, alarms};
use cman_config::Config;
use cman_ipc::{
    copies::{CopyLink, CopyLink::*, CopyState, CopyState::*, DataCopy},
    locks::ListedLock,
};
use cman_types::NodeId;

/// A cluster with the DRBD service `db`. `attributes` are added to its `<service>` element.
fn config(attributes: &str) -> Config {
    let node = |id| {
        format!(
            "<clusternode name='n{id}' nodeid='{id}'><fence><method name='power'>\
             <device name='power'/></method></fence></clusternode>"
        )
    };
    let text = format!(
        "<cluster name='a' config_version='1'><fence_daemon automatic='1'/>\
         <fencedevices><fencedevice name='power' agent='fence_x'/></fencedevices>\
         <clusternodes>{}{}</clusternodes><services><service name='db' nodes='n1,n2' {attributes}>\
         <drbd resource='r0'/></service></services></cluster>",
        node(1),
        node(2)
    );
    cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config
}

/// The alarms if n1 and n2 report these copies. A node with an unknown copy reports nothing.
fn texts(config: &Config, copies: [(CopyState, CopyLink); 2]) -> Vec<String> {
    let reports = (1..).zip(copies).filter(|(_, (state, _))| *state != Unknown);
    let listed = reports.map(|(id, (state, link))| {
        let node = NodeId::new(id).unwrap();
        let synced_percent = (state == Resynchronizing).then_some(42);
        let copy = DataCopy { state, link, synced_percent, ..DataCopy::unknown(node) };
        let terms = Report::new(copy).terms("db").unwrap();
        ListedLock { node, terms, token: None, hindrance: None }
    });
    alarms(config, &listed.collect::<Vec<_>>()).into_iter().map(|alarm| alarm.text).collect()
}

/// Each case has the reports of n1 and n2, and a part of the only alarm (DR-09).
#[test]
fn each_copy_that_is_not_current_has_one_alarm_that_says_what_to_do() {
    let config = config("");
    assert_eq!(texts(&config, [(Current, Connected); 2]), [""; 0]);
    for (copies, expected) in [
        ([(Current, Connected), (Resynchronizing, Connected)], "n2 is being resynchronized: 42 %"),
        ([(Current, Connecting), (OutOfDate, Connecting)], "out of date: DRBD has no connection"),
        ([(Current, Connecting), (Unconfirmed, Connected)], "out of date: DRBD has no connection"),
        (
            [(Current, StandAlone), (OutOfDate, Connecting)],
            "disconnected on n1. cman reconnects it",
        ),
        ([(Current, Connecting), (Unknown, Connecting)], "only n1 has the latest data"),
        ([(Current, Connecting), (DiskFailed, StandAlone)], "on n2 has failed. Only n1 has a copy"),
        ([(Unknown, Connecting), (OutOfDate, Connecting)], "--accept-data-loss n2`"),
    ] {
        let texts = texts(&config, copies);
        assert!(matches!(&texts[..], [text] if text.contains(expected)), "{texts:?}");
        let is_only_stale_copy_left = copies[0].0 == Unknown;
        assert_eq!(texts[0].contains("--accept-data-loss"), is_only_stale_copy_left);
    }
}

/// Both nodes are up, so DRBD finds the newer copy as soon as they connect (DR-09).
#[test]
fn data_loss_is_not_suggested_while_the_copies_only_lack_a_connection() {
    let texts = texts(&config(""), [(OutOfDate, Connecting); 2]);
    assert!(
        texts.len() == 2 && texts.iter().all(|text| text.ends_with("the network that it uses"))
    );
}

/// The disk of n1 has failed, and the copy on n2 may lack writes (DR-09).
#[test]
fn the_alarm_warns_against_replacing_a_disk_that_may_have_the_only_current_copy() {
    let texts = texts(&config(""), [(DiskFailed, StandAlone), (OutOfDate, Connecting)]);
    assert!(texts[0].contains("a new disk would give those up for good"), "{texts:?}");
}

/// The copy on n1 was discarded. First n1 is alone, then n2 is back with newer data, and finally
/// the copies are in sync (DR-08).
#[test]
fn the_alarms_lead_from_a_discarded_copy_back_to_two_current_ones() {
    let config = config("discarded_copy='n1'");
    let alone = texts(&config, [(OutOfDate, Connecting), (Unknown, Connecting)]);
    assert!(alone[0].contains("on n1 was given up, and lacks writes that n2"), "{alone:?}");

    let split_brain = texts(&config, [(OutOfDate, StandAlone), (Current, StandAlone)]);
    assert!(split_brain[0].contains("drbdadm connect --discard-my-data r0` on n1"));

    assert!(texts(&config, [(Current, Connected); 2])[0].ends_with("run `cman service start db`"));
}

//! A *quorum device* on another machine, which gives a deciding vote to one part of a split
//! cluster. It is configured as `quorumd` with `model="net"`. Without that model, `quorumd`
//! describes a quorum disk.
//!
//! cman only checks the settings. The daemon passes them on to the program of the device,
//! `corosync-qdevice`.

use crate::{
    config::DEVICE_POLL_DEFAULT,
    diagnostic::Findings,
    value::{self, Number},
};
use core::time::Duration;
use roxmltree::Node;

/// The settings of a quorum device.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct QuorumDevice {
    /// Its votes, which `expected_votes` includes.
    pub votes: u32,
    /// Names and values of `quorum.device.net` in corosync's configuration.
    pub net: Vec<(&'static str, String)>,
}

/// The settings that are one of a few words.
const CHOICES: [(&str, &[&str]); 4] = [
    ("tls", &["on", "off", "required"]),
    ("algorithm", &["ffsplit", "lms"]),
    ("keep_active_partition_tie_breaker", &["on", "off"]),
    ("force_ip_version", &["0", "4", "6"]),
];

/// Whether the element describes a device on another machine, as opposed to a quorum disk.
pub(crate) fn is_on_network(quorumd: Node<'_, '_>) -> bool {
    value::attribute(quorumd, "model").is_some_and(|model| model.value().trim() == "net")
}

/// Returns the lower limit and the default of `quorum_dev_poll`, the period in which the device
/// must be polled.
///
/// With a device on another machine, a failover waits for almost four of these periods, so the
/// default is short. `corosync-qdevice` checks its server every 0.8 periods, but at most once a
/// second, so the period must be at least 1.25 s.
pub(crate) fn poll_times(quorumd: Option<Node<'_, '_>>) -> (Duration, Duration) {
    if quorumd.is_some_and(is_on_network) {
        (Duration::from_millis(1250), Duration::from_secs(3))
    } else {
        (Duration::from_millis(1), DEVICE_POLL_DEFAULT)
    }
}

/// Whether the device uses the algorithm `ffsplit`, which gives its vote to a part with at least
/// half of the nodes. Such a device has one vote by default.
pub(crate) fn splits_evenly(quorumd: Node<'_, '_>) -> bool {
    let algorithm = value::attribute(quorumd, "algorithm");
    is_on_network(quorumd) && algorithm.is_none_or(|algorithm| algorithm.value().trim() != "lms")
}

/// Reads the settings, if the element describes a device on another machine.
pub(crate) fn read(
    quorumd: Node<'_, '_>,
    votes: u32,
    findings: &mut Findings<'_>,
) -> Option<QuorumDevice> {
    // Any other model is reported as an error.
    value::choice(quorumd, "model", &[("net", ())], findings)?;
    if !is_on_network(quorumd) {
        return None;
    }

    let host = value::required(quorumd, "host", "host=\"qnetd.example.org\"", findings)?;
    let mut net = vec![("host", host.value().trim().to_owned())];
    for (name, words) in CHOICES {
        let choices: Vec<_> = words.iter().map(|&word| (word, word)).collect();
        let chosen = value::choice(quorumd, name, &choices, findings);
        net.extend(chosen.map(|chosen| (name, chosen.to_owned())));
    }

    let help = "leave it out for the default";
    for (name, most) in [("port", 65_535_u32), ("connect_timeout", 120_000)] {
        let number = Number::new(1..=most, help).of(quorumd, name, findings);
        net.extend(number.map(|number| (name, number.to_string())));
    }

    if let Some(given) = value::optional(quorumd, "tie_breaker", findings) {
        let text = given.value().trim();
        let is_node = text.parse::<u32>().is_ok_and(|id| id > 0);
        let word = [("lowest", "lowest"), ("highest", "highest")];
        let used = if is_node {
            Some(text)
        } else {
            value::choice(quorumd, "tie_breaker", &word, findings)
        };
        net.extend(used.map(|used| ("tie_breaker", used.to_owned())));
    }
    Some(QuorumDevice { votes, net })
}

#[cfg(test)]
mod tests {
    use crate::{Code, parse};

    /// Returns the votes of the device, its settings and the warnings, or else the errors.
    fn read(quorumd: &str) -> Result<(u32, String, Vec<Code>), Vec<Code>> {
        let text = format!(
            "<cluster name=\"a\" config_version=\"1\"><quorumd {quorumd}/><clusternodes>\
             <clusternode name=\"n1\" nodeid=\"1\"/><clusternode name=\"n2\" nodeid=\"2\"/>\
             <clusternode name=\"n3\" nodeid=\"3\"/></clusternodes></cluster>"
        );
        let codes = |found: &crate::Diagnostics| found.iter().map(|found| found.code).collect();
        let parsed = parse("cluster.conf", text.as_bytes()).map_err(|found| codes(&found))?;
        let device = parsed.config.quorum_device.unwrap();
        let net: Vec<String> =
            device.net.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(parsed.config.expected_votes, 3 + device.votes);
        Ok((device.votes, net.join(" "), codes(&parsed.warnings)))
    }

    #[test]
    fn settings_of_the_device_are_read() {
        let with_defaults = read("model=\"net\" host=\"q\"");
        assert_eq!(with_defaults, Ok((1, "host=q".to_owned(), vec![])));

        // With the algorithm `lms`, the device has one vote less than the three nodes.
        let with_lms = "model=\"net\" host=\"q\" algorithm=\"lms\" tls=\"off\" tie_breaker=\"2\"";
        let net = "host=q tls=off algorithm=lms tie_breaker=2".to_owned();
        assert_eq!(read(with_lms), Ok((2, net, vec![])));
    }

    #[test]
    fn the_device_is_polled_more_often_than_a_disk() {
        let period = |cman: &str| {
            let text = format!(
                "<cluster name=\"a\" config_version=\"1\">{cman}<quorumd model=\"net\" host=\"q\"/>\
                 <clusternodes><clusternode name=\"n1\" nodeid=\"1\"/></clusternodes></cluster>"
            );
            parse("cluster.conf", text.as_bytes()).unwrap().config.device_poll.as_millis()
        };
        assert_eq!(period(""), 3000);
        assert_eq!(period("<cman quorum_dev_poll=\"8000\"/>"), 8000);
        // A period that is too short is raised to the limit.
        assert_eq!(period("<cman quorum_dev_poll=\"200\"/>"), 1250);
    }

    #[test]
    fn wrong_settings_are_errors() {
        assert_eq!(read("model=\"net\""), Err(vec![Code::MissingAttribute]));
        assert!(read("model=\"net\" host=\"q\" algorithm=\"best\"").is_err());
        assert!(read("model=\"disk\" host=\"q\"").is_err());
    }
}

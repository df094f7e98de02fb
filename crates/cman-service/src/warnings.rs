//! Warnings about a service that its node can still run, such as a file system that is due for a
//! repair (KP-29).
//!
//! A node reports the state of a service in the note of its request for the service's lock. That
//! note cannot carry warnings, because earlier releases read any note as a reason why the service
//! is not running. So each warning is a [lock request of its own](LockMessage), which can never
//! win.

use cman_config::Config;
use cman_ipc::{
    locks::ListedLock,
    problems::{Problem, ProblemCode},
};
use cman_types::{
    lock::{BadLockName, LockTerms},
    lock_message::LockMessage,
    text::one_line,
};
use std::collections::BTreeSet;

/// The request that publishes a warning, whose text is shown to operators. Fails if `service` is
/// not a valid name.
pub fn terms(service: &str, warning: String) -> Result<LockTerms, BadLockName> {
    LockMessage::Warning { service, text: &warning }.encode()
}

/// An alarm for each warning in a list of locks. Nodes that see the same disk have the same
/// warning, which is listed once.
pub fn alarms(config: &Config, locks: &[ListedLock]) -> Vec<Problem> {
    let mut listed = BTreeSet::new();
    let mut alarms = Vec::new();
    for ListedLock { node, terms, .. } in locks {
        if let Some(LockMessage::Warning { service, text: warning }) = LockMessage::decode(terms)
            && let Some(node) = config.node(*node)
            && listed.insert((service, warning))
        {
            let warning = one_line(warning);
            let text = format!("service {service} is at risk on {}: {warning}", node.name);
            let alarm = Problem::new(ProblemCode::ServiceAtRisk, text);
            alarms.push(alarm.on(node.id).of_service(service));
        }
    }
    alarms
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{inquiry::Question, reports::Reports};
    use cman_types::NodeId;

    /// Two nodes publish the same warning. The questions of commands and the reports on services
    /// share the lock table with it (KP-29).
    #[test]
    fn a_warning_is_one_alarm_and_neither_a_question_nor_a_report() {
        let text = r#"<cluster name="a" config_version="1"><clusternodes>
            <clusternode name="n1" nodeid="1"/><clusternode name="n2" nodeid="2"/>
            </clusternodes></cluster>"#;
        let config = cman_config::parse("cluster.conf", text.as_bytes()).unwrap().config;
        let terms = terms("db", "its disk is worn".to_owned()).unwrap();
        let locks = [1, 2].map(|id| ListedLock {
            node: NodeId::new(id).unwrap(),
            terms: terms.clone(),
            token: None,
            hindrance: None,
        });

        let texts: Vec<_> = alarms(&config, &locks).into_iter().map(|alarm| alarm.text).collect();
        assert_eq!(texts, ["service db is at risk on n1: its disk is worn"]);
        assert_eq!(Question::from_requests(&[&terms]), None);
        assert!(Reports::of("db", &locks).is_empty());
    }
}

//! Tells why a service is where it is.

use cman_client::ipc::Event;
use cman_overview::{events::one_line, history::Recorded, services::ServiceRow, time};

/// The latest changes that are shown.
const CHANGES_MAX: usize = 5;

/// Its present state, what each other node could do, and its last changes.
pub(crate) fn sentences(service: &ServiceRow, past: &[Recorded]) -> Vec<String> {
    let mut sentences = vec![format!("{}.", service.sentence())];
    if service.node.is_some() {
        sentences.push(match service.standby.as_slice() {
            [] => "No other node can take it over.".to_owned(),
            nodes => format!("It can move to {}.", nodes.join(", then to ")),
        });
        let obstacles = service.obstacles.iter();
        sentences.extend(obstacles.map(|obstacle| format!("It cannot run on {obstacle}.")));
    }
    let change = |recorded: &Recorded| match &recorded.message.event {
        Event::Service(event) if event.service == service.name => {
            Some(format!("At {}: {}.", time::local(recorded.message.at), event.text))
        }
        _ => None,
    };
    let changes: Vec<String> = past.iter().filter_map(change).collect();
    sentences.extend(changes.iter().skip(changes.len().saturating_sub(CHANGES_MAX)).cloned());
    sentences.iter().map(|sentence| one_line(sentence)).collect()
}

//! Refuses changes after which the two copies of a PostgreSQL database could not be told apart
//! (PG-01, PG-08).
//!
//! Each copy is stored with the *generation* of its service, a number in the configuration. A copy
//! with any other number is never used.

use super::Refusal;
use cman_config::Config;
use cman_replicated::locks::ServiceHolders;
use cman_service::reports::Reports;

pub(super) fn check(old: &Config, new: &Config, holders: &ServiceHolders) -> Result<(), Refusal> {
    for later in &new.services {
        let service = later.name.clone();
        let earlier = old.services.iter().find(|earlier| earlier.name == later.name);
        if earlier.is_some_and(|earlier| earlier.postgresql() != later.postgresql()) {
            return Err(Refusal::OtherDatabase { service });
        }
        if later.postgresql().is_none() {
            continue;
        }
        if later.generation == 0 || later.replication_password.is_empty() {
            return Err(Refusal::UnknownDatabase { service });
        }

        let Some(earlier) = earlier else { continue };
        if later.generation < earlier.generation {
            return Err(Refusal::LowerGeneration { service });
        }
        // Two copies that have both been left behind would confirm each other, if they ever became
        // partners. So a new partner always meets the copy that is in use.
        let has_new_node = later.nodes.iter().any(|node| !earlier.nodes.contains(node));
        let holder = Reports::of(&service, &holders.listed).holder();
        if has_new_node && !holder.is_some_and(|holder| later.nodes.contains(&holder.node)) {
            return Err(Refusal::PrimaryDropped { service });
        }
    }
    Ok(())
}

//! The exported functions. The header documents them. NULL is an error unless the header allows it.

mod administration;
mod barriers;
mod cluster;
mod device;
mod events;
mod handles;
mod locks;
mod messages;
mod nodes;

#[cfg(test)]
pub(crate) use {administration::*, cluster::*, device::*, events::*, handles::*};
#[cfg(test)]
pub(crate) use {messages::*, nodes::*};

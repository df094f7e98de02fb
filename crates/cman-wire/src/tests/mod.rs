//! Tests of the codec. They check that values survive a round trip, that the format does not change
//! by accident, and that malformed input is refused.

mod golden;
mod header;
mod limits;
mod parts;
mod round_trip;
mod samples;
mod strategies;
mod versions;

//! `cman config show`: prints the configuration of the cluster.

use super::files;
use crate::{
    submit::Cluster,
    ui::{Answer, json::Schema},
};
use cman_tool_support::Failure;
use serde::Serialize;

#[derive(Serialize)]
struct Shown<'a> {
    schema: Schema,
    file: &'a str,
    document: &'a str,
}

pub(crate) fn run(cluster: &Cluster) -> Result<Answer, Failure> {
    let file = files::named_or_present(cluster, None)?;
    Ok(Answer::new(
        file.bytes(),
        Shown { schema: Schema, file: file.name(), document: file.text() },
    ))
}

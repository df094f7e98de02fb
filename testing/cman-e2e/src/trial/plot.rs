//! Draws the events of a trial above the outages that its client has seen.

use super::{faults::Happening, run::Record};
use anyhow::Result;
use plotters::{coord::Shift, prelude::*};
use std::{
    ops::Range,
    path::Path,
    time::{Duration, Instant},
};

const WIDTH: u32 = 1100;
const ROW_HEIGHT: u32 = 17;
const OUTAGES_HEIGHT: u32 = 240;
const LABELS_WIDTH: u32 = 190;
const FONT: (&str, u32) = ("sans-serif", 15);

const FAULT: RGBColor = RGBColor(213, 94, 0);
const COMMAND: RGBColor = RGBColor(0, 114, 178);
const BOOT: &str = "a machine has booted";

/// What is drawn.
pub(super) struct History<'a> {
    /// The left end of the time axis.
    pub(super) began: Instant,
    pub(super) records: &'a [Record],
    pub(super) outages: &'a [Range<Instant>],
    /// When a machine was seen to have booted.
    pub(super) boots: &'a [(usize, Instant)],
}

impl History<'_> {
    fn happenings(&self) -> impl Iterator<Item = &Happening> {
        self.records.iter().flat_map(|record| &record.happenings)
    }

    fn minute_of(&self, moment: Instant) -> f64 {
        minutes(moment.saturating_duration_since(self.began))
    }
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

pub(super) fn draw(file: &Path, history: &History<'_>, length: Duration) -> Result<()> {
    // Each kind of event has a row, and the commands are below the faults.
    let mut rows: Vec<_> =
        history.happenings().map(|happening| (!happening.is_command, &*happening.name)).collect();
    rows.sort_unstable();
    rows.dedup();
    let rows: Vec<_> = [BOOT].into_iter().chain(rows.into_iter().map(|(_, name)| name)).collect();

    let height = ROW_HEIGHT * u32::try_from(rows.len() + 2)?;
    let page = SVGBackend::new(file, (WIDTH, height + OUTAGES_HEIGHT)).into_drawing_area();
    page.fill(&WHITE)?;
    let (above, below) = page.split_vertically(height);
    draw_events(&above, history, &rows, minutes(length))?;
    draw_outages(&below, history, minutes(length))?;
    Ok(page.present()?)
}

fn minutes(time: Duration) -> f64 {
    time.as_secs_f64() / 60.0
}

fn draw_events(area: &Area<'_>, history: &History<'_>, rows: &[&str], end: f64) -> Result<()> {
    let mut chart = ChartBuilder::on(area)
        .margin(10)
        .y_label_area_size(LABELS_WIDTH)
        .build_cartesian_2d(0.0..end, 0..rows.len())?;
    let label = |row: &usize| rows.get(*row).copied().unwrap_or_default().to_owned();
    let mut mesh = chart.configure_mesh();
    mesh.max_light_lines(1)
        .light_line_style(TRANSPARENT)
        .bold_line_style(BLACK.mix(0.08))
        .label_style(FONT);
    mesh.y_labels(rows.len() + 1).y_label_formatter(&label).draw()?;

    for happening in history.happenings() {
        let row = rows.iter().position(|name| *name == happening.name).unwrap_or_default();
        let color = if happening.is_command { COMMAND } else { FAULT };
        let [start, end] =
            [happening.time.start, happening.time.end].map(|time| (history.minute_of(time), row));
        chart.draw_series([PathElement::new([start, end], color.stroke_width(8))])?;
        chart.draw_series([Circle::new(start, 4, color.filled())])?;
    }
    chart.draw_series(
        history.boots.iter().map(|(_, time)| Cross::new((history.minute_of(*time), 0), 4, BLACK)),
    )?;
    Ok(())
}

/// A bar for each outage, and a line for the limit of each episode that has one.
fn draw_outages(area: &Area<'_>, history: &History<'_>, end: f64) -> Result<()> {
    let seconds = |outage: &Range<Instant>| (outage.end - outage.start).as_secs_f64();
    let top = history.outages.iter().map(seconds).fold(30.0, f64::max);
    let mut chart = ChartBuilder::on(area)
        .margin(10)
        .x_label_area_size(40)
        .y_label_area_size(LABELS_WIDTH)
        .build_cartesian_2d(0.0..end, 0.0..top)?;
    let mut mesh = chart.configure_mesh();
    mesh.max_light_lines(1)
        .light_line_style(TRANSPARENT)
        .bold_line_style(BLACK.mix(0.08))
        .label_style(FONT);
    mesh.x_desc("minutes").y_desc("outage and its limit, in s").draw()?;

    chart.draw_series(history.outages.iter().map(|outage| {
        let at = history.minute_of(outage.start);
        PathElement::new([(at, 0.0), (at, seconds(outage))], BLACK.stroke_width(3))
    }))?;
    for record in history.records {
        let Some(limit) = record.outage_max.map(|limit| limit.as_secs_f64()) else { continue };
        if limit <= top {
            let ends =
                [record.time.start, record.time.end].map(|time| (history.minute_of(time), limit));
            chart.draw_series([PathElement::new(ends, FAULT)])?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_event_has_a_row() {
        let length = Duration::from_secs(9);
        let began = Instant::now();
        let time = began..began + length;
        let happening = |name: &str| Happening {
            name: name.to_owned(),
            is_command: name == "move",
            cuts_power: false,
            machine: 1,
            time: time.clone(),
            failure: None,
        };
        let record = Record {
            happenings: ["power cut", "move", "power cut"].map(happening).into(),
            time: time.clone(),
            outage: length,
            outage_max: Some(length),
            wait_after_repair: length,
            was_rescued: false,
            notes: Vec::new(),
            violations: Vec::new(),
        };
        let history = History {
            began,
            records: &[record],
            outages: std::slice::from_ref(&time),
            boots: &[(1, began)],
        };

        let file = tempfile::NamedTempFile::new().unwrap();
        draw(file.path(), &history, length).unwrap();

        let plot = std::fs::read_to_string(file.path()).unwrap();
        for name in [BOOT, "move", "power cut"] {
            assert_eq!(plot.lines().filter(|line| *line == name).count(), 1, "{name}");
        }
    }
}

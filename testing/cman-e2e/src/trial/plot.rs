//! Draws the events of a trial above the outages that its client has seen.

use super::Record;
use anyhow::Result;
use plotters::{coord::Shift, prelude::*};
use std::{ops::Range, path::Path, time::Duration};

const WIDTH: u32 = 1100;
const ROW_HEIGHT: u32 = 17;
const OUTAGES_HEIGHT: u32 = 240;
const LABELS_WIDTH: u32 = 170;
const FONT: (&str, u32) = ("sans-serif", 15);

const FAULT: RGBColor = RGBColor(213, 94, 0);
const COMMAND: RGBColor = RGBColor(0, 114, 178);
const RESET: &str = "reset by the watchdog";

/// All times count from the beginning of the trial.
pub(super) struct History<'a> {
    pub(super) records: &'a [Record],
    pub(super) outages: &'a [Range<Duration>],
    pub(super) resets: &'a [Duration],
}

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;

pub(super) fn draw(file: &Path, history: &History<'_>, length: Duration) -> Result<()> {
    let mut rows: Vec<_> =
        history.records.iter().map(|record| (!record.is_command, &*record.name)).collect();
    rows.sort_unstable();
    rows.dedup();
    let rows: Vec<_> = [RESET].into_iter().chain(rows.into_iter().map(|(_, name)| name)).collect();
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
    for record in history.records {
        let row = rows.iter().position(|name| *name == record.name).unwrap_or_default();
        let color = if record.is_command { COMMAND } else { FAULT };
        let [start, end] = [record.time.start, record.time.end].map(|time| (minutes(time), row));
        chart.draw_series([PathElement::new([start, end], color.stroke_width(8))])?;
        chart.draw_series([Circle::new(start, 4, color.filled())])?;
    }
    chart.draw_series(history.resets.iter().map(|at| Cross::new((minutes(*at), 0), 4, BLACK)))?;
    Ok(())
}

/// A bar for each outage, and a line for the limit of each event.
fn draw_outages(area: &Area<'_>, history: &History<'_>, end: f64) -> Result<()> {
    let seconds = |outage: &Range<Duration>| (outage.end - outage.start).as_secs_f64();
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
        let at = minutes(outage.start);
        PathElement::new([(at, 0.0), (at, seconds(outage))], BLACK.stroke_width(3))
    }))?;
    let limits = history.records.iter().map(|record| (record, record.outage_max.as_secs_f64()));
    chart.draw_series(limits.filter(|(_, limit)| *limit <= top).map(|(record, limit)| {
        let at = minutes(record.time.start);
        PathElement::new([(at - end / 300.0, limit), (at + end / 300.0, limit)], FAULT)
    }))?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_event_has_a_row() {
        let [start, end] = [3, 9].map(Duration::from_secs);
        let names = ["power cut", "move", "power cut"];
        let records = names.map(|name| Record {
            name: name.to_owned(),
            is_command: name == "move",
            time: start..end,
            outage: start,
            outage_max: end,
            needless_resets: Vec::new(),
        });
        let outages = [start..end, end..end];
        let file = tempfile::NamedTempFile::new().unwrap();
        let history = History { records: &records, outages: &outages, resets: &[end] };
        draw(file.path(), &history, end).unwrap();
        let plot = std::fs::read_to_string(file.path()).unwrap();
        for name in [RESET, "move", "power cut"] {
            assert_eq!(plot.lines().filter(|line| *line == name).count(), 1, "{name}");
        }
    }
}

//! The plots, as SVG: the main ratios to Kafka, the tail latency, and throughput against p99 latency.

use std::ops::Range;

use anyhow::{Result, ensure};
use plotters::coord::Shift;
use plotters::coord::ranged1d::{AsRangedCoord, ValueFormatter};
use plotters::prelude::{
    BLACK, ChartBuilder, Circle, Color, DrawingArea, ErrorBar, IntoDrawingArea, IntoFont, IntoLogRange,
    LineSeries, PathElement, RGBColor, Rectangle, SVGBackend, SeriesLabelPosition, Text, WHITE,
};
use plotters::style::text_anchor::{HPos, Pos, VPos};

use crate::report::BenchReport;
use crate::report::number::{number, round_number};
use crate::report::spread::Spread;
use crate::server::ServerKind;

const SCENARIO: &str = "latency-curve";
const FIGURE_PREFIX: &str = "p99 ms at ";
const FIGURE_SUFFIX: &str = " requests/s";
const SIZE: (u32, u32) = (800, 460);
const FONT: &str = "sans-serif";
/// Colors of Okabe and Ito, which color-blind readers can tell apart.
const SERVERS: [(ServerKind, RGBColor); 4] = [
    (ServerKind::Kastle, BLUE),
    (ServerKind::Kafka, RGBColor(213, 94, 0)),
    (ServerKind::Floor, RGBColor(204, 121, 167)),
    (ServerKind::Baseline, RGBColor(0, 158, 115)),
];
const BLUE: RGBColor = RGBColor(0, 114, 178);
/// The scenarios of the tail latency plot, and their captions.
const TAIL_SCENARIOS: [(&str, &str); 2] =
    [("one-full-load", "One node at full load"), ("three-full-load", "Three nodes at full load")];
const PERCENTILES: [&str; 4] = ["p50", "p99", "p99.9", "max"];

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
/// Draws a plot, and returns whether there are results for it.
type Draw = fn(&BenchReport, &Area<'_>) -> Result<bool>;
/// A server's latencies in milliseconds, by their position on the x axis.
type Line = Vec<(f64, Spread)>;

/// A chart of latencies, with a line for each server.
struct LatencyChart<'a> {
    caption: &'a str,
    x_title: &'a str,
    y_title: &'a str,
    x_label: fn(&f64) -> String,
    /// In the order of `SERVERS`.
    lines: [Line; 4],
}

/// Returns the name of the measurement that the plot shows at this rate.
pub fn curve_figure(per_second: u32) -> String {
    format!("{FIGURE_PREFIX}{}{FIGURE_SUFFIX}", number(f64::from(per_second)))
}

impl BenchReport {
    /// Returns the file name and the SVG of each plot that has results.
    pub fn plots(&self) -> Result<Vec<(&'static str, String)>> {
        let all: [(_, Draw); 3] = [
            ("ratios.svg", Self::draw_ratios),
            ("tail-latency.svg", Self::draw_tails),
            ("latency.svg", Self::draw_curves),
        ];
        let mut plots = Vec::new();
        for (name, draw) in all {
            let mut svg = String::new();
            let area = SVGBackend::with_string(&mut svg, SIZE).into_drawing_area();
            area.fill(&WHITE)?;
            let has_results = draw(self, &area)?;
            area.present()?;
            drop(area);
            plots.extend(has_results.then_some((name, svg)));
        }
        ensure!(
            !plots.is_empty(),
            "cannot draw a plot: there are no results for one; run more scenarios, such as {SCENARIO}"
        );
        Ok(plots)
    }

    /// Draws a bar for each main result, from 1 to the median, with the range.
    fn draw_ratios(&self, area: &Area<'_>) -> Result<bool> {
        let results: Vec<_> = self.main_results().collect();
        let Some([lowest, highest]) = extremes(results.iter().flat_map(|it| it.advantage.extremes())) else {
            return Ok(false);
        };
        // The space on the right is for the values.
        let ratios = (lowest.min(1.0) / 1.1..highest.max(5.0) * 2.2).log_scale();
        let mut chart = ChartBuilder::on(area)
            .caption("Kastle relative to Kafka 4.4.0", (FONT, 22))
            .margin(15)
            .x_label_area_size(50)
            .y_label_area_size(300)
            .build_cartesian_2d(ratios, -(results.len() as f64 - 0.5)..0.5)?;
        chart
            .configure_mesh()
            .disable_y_mesh()
            .disable_y_axis()
            .x_desc("Advantage (1× is equal; logarithmic)")
            .x_label_formatter(&|&value| round_number(value) + "×")
            .label_style((FONT, 17))
            .bold_line_style(BLACK.mix(0.15))
            .light_line_style(BLACK.mix(0.05))
            .draw()?;
        let text = |side| (FONT, 16).into_font().color(&BLACK).pos(Pos::new(side, VPos::Center));
        for (index, result) in results.iter().enumerate() {
            let (y, median, [min, max]) =
                (-(index as f64), result.advantage.median, result.advantage.extremes());
            let plot = chart.plotting_area();
            plot.draw(&Rectangle::new([(1.0, y - 0.3), (median, y + 0.3)], BLUE.mix(0.7).filled()))?;
            plot.draw(&PathElement::new([(min, y), (max, y)], BLACK))?;
            plot.draw(&Text::new(number(median) + "×", (max.max(1.0) * 1.06, y), text(HPos::Left)))?;
            let unit = result
                .row
                .figure
                .split(" to ")
                .next()
                .and_then(|it| it.split(" until ").next())
                .unwrap_or_default();
            let (x, y) = chart.backend_coord(&(chart.x_range().start, y));
            area.draw(&Text::new(format!("{} ({unit})", result.workload), (x - 8, y), text(HPos::Right)))?;
        }
        Ok(true)
    }

    /// Draws the percentiles of the produce latency at full load, with a chart for each cluster size.
    fn draw_tails(&self, area: &Area<'_>) -> Result<bool> {
        let charts = TAIL_SCENARIOS.map(|(scenario, caption)| LatencyChart {
            caption,
            x_title: "Percentile",
            y_title: "Produce latency (ms)",
            x_label: |&x| if x.fract() == 0.0 { PERCENTILES[x as usize].to_owned() } else { String::new() },
            lines: SERVERS.map(|(kind, _)| {
                let point = |(x, name)| {
                    Some((f64::from(x), self.row(scenario, &format!("{name} ms"))?.spread(kind)?))
                };
                (0..).zip(PERCENTILES).filter_map(point).collect()
            }),
        });
        let Some(latencies) = latency_axis(charts.iter().flat_map(LatencyChart::points)) else {
            return Ok(false);
        };
        let charts: Vec<_> = charts.iter().filter(|chart| chart.points().next().is_some()).collect();
        for (chart, area) in charts.iter().zip(area.split_evenly((1, charts.len()))) {
            chart.draw(&area, -0.25..3.25, latencies.clone())?;
        }
        Ok(true)
    }

    /// Draws each server's p99 latency over the rates that it sustained.
    fn draw_curves(&self, area: &Area<'_>) -> Result<bool> {
        let chart = LatencyChart {
            caption: "Produce latency: three nodes, acks=all, one record per request",
            x_title: "Throughput (requests/s)",
            y_title: "p99 latency (ms)",
            x_label: |&value| round_number(value),
            lines: SERVERS.map(|(kind, _)| self.curve(kind)),
        };
        let rates = extremes(chart.points().map(|&(per_second, _)| per_second));
        let Some(([slowest, fastest], latencies)) = rates.zip(latency_axis(chart.points())) else {
            return Ok(false);
        };
        chart.draw(area, (slowest / 1.25..fastest * 1.25).log_scale(), latencies)?;
        Ok(true)
    }

    /// Returns the rates that the server sustained in most of its rounds, in ascending order.
    fn curve(&self, kind: ServerKind) -> Line {
        let rows = || self.rows.iter().filter(|row| row.scenario == SCENARIO);
        let rounds = rows().filter_map(|row| Some(row.values.get(&kind)?.len())).max().unwrap_or(0);
        let points = rows().filter_map(|row| {
            let rate = row.figure.strip_prefix(FIGURE_PREFIX)?.strip_suffix(FIGURE_SUFFIX)?;
            let (per_second, spread) = (rate.replace(',', "").parse().ok()?, row.spread(kind)?);
            (2 * row.values[&kind].len() > rounds).then_some((per_second, spread))
        });
        let mut points: Line = points.collect();
        points.sort_by(|a, b| a.0.total_cmp(&b.0));
        points
    }
}

impl LatencyChart<'_> {
    fn points(&self) -> impl Iterator<Item = &(f64, Spread)> {
        self.lines.iter().flatten()
    }

    /// Draws the median and the range of each latency.
    fn draw<X>(&self, area: &Area<'_>, x_axis: X, latencies: Range<f64>) -> Result<()>
    where
        X: AsRangedCoord<Value = f64, CoordDescType: ValueFormatter<f64>>,
    {
        let mut chart = ChartBuilder::on(area)
            .caption(self.caption, (FONT, 22))
            .margin(20)
            .x_label_area_size(50)
            .y_label_area_size(70)
            .build_cartesian_2d(x_axis, latencies.log_scale())?;
        chart
            .configure_mesh()
            .x_desc(self.x_title)
            .y_desc(self.y_title)
            .x_labels(5)
            .x_label_formatter(&self.x_label)
            .y_label_formatter(&|&value| round_number(value))
            .label_style((FONT, 17))
            .bold_line_style(BLACK.mix(0.15))
            .light_line_style(BLACK.mix(0.05))
            .draw()?;
        for ((kind, color), line) in SERVERS.iter().zip(&self.lines).filter(|(_, line)| !line.is_empty()) {
            let (stroke, medians) =
                (color.stroke_width(2), line.iter().map(|(x, spread)| (*x, spread.median)));
            chart
                .draw_series(LineSeries::new(medians.clone(), stroke))?
                .label(kind.name())
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], stroke));
            chart.draw_series(line.iter().map(|(x, spread)| {
                let [min, max] = spread.extremes();
                ErrorBar::new_vertical(*x, min, spread.median, max, color.mix(0.6), 6)
            }))?;
            chart.draw_series(medians.map(|center| Circle::new(center, 4, color.filled())))?;
        }
        chart
            .configure_series_labels()
            .position(SeriesLabelPosition::LowerRight)
            .label_font((FONT, 17))
            .background_style(WHITE)
            .border_style(BLACK.mix(0.3))
            .draw()?;
        Ok(())
    }
}

/// Returns a range that ends just beyond whole powers of ten, so that both ends of the axis have a label.
fn latency_axis<'a>(points: impl Iterator<Item = &'a (f64, Spread)>) -> Option<Range<f64>> {
    let [lowest, highest] = extremes(points.flat_map(|(_, spread)| spread.extremes()))?;
    Some(10_f64.powf(lowest.log10().floor() - 0.01)..10_f64.powf(highest.log10().ceil() + 0.01))
}

/// Returns the lowest and the highest value that a logarithmic axis can show.
fn extremes(values: impl Iterator<Item = f64>) -> Option<[f64; 2]> {
    values
        .filter(|&value| value > 0.0)
        .map(|value| [value; 2])
        .reduce(|[min, max], [value, _]| [min.min(value), max.max(value)])
}

#[cfg(test)]
mod tests {
    use super::{SCENARIO, curve_figure};
    use crate::report::BenchReport;
    use crate::server::ServerKind::{Kafka, Kastle};

    #[test]
    fn a_rate_is_plotted_if_most_rounds_sustained_it() {
        let report = BenchReport::default()
            .with(SCENARIO, &curve_figure(1_000), Kastle, &[1.0, 3.0, 2.0])
            .with(SCENARIO, &curve_figure(2_000), Kastle, &[40.0]);
        let points: Vec<_> =
            report.curve(Kastle).iter().map(|(x, it)| (*x, it.median, it.extremes())).collect();
        assert_eq!(points, [(1_000.0, 2.0, [1.0, 3.0])]);
        let (_, svg) = &report.plots().expect("a plot")[0];
        assert!(svg.contains("Kastle") && !svg.contains("Kafka"), "{svg}");
    }

    #[test]
    fn only_plots_with_results_are_drawn() {
        let report = BenchReport::default()
            .with("three-full-load", "records/s", Kastle, &[3.0])
            .with("three-full-load", "records/s", Kafka, &[1.0])
            .with("three-full-load", "p99 ms", Kastle, &[5.0]);
        let names: Vec<_> = report.plots().expect("plots").into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["ratios.svg", "tail-latency.svg"]);
        assert!(BenchReport::default().plots().is_err());
    }
}

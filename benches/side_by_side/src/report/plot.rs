//! The plot of throughput against p99 latency, as SVG.

use anyhow::{Context, Result};
use plotters::prelude::{
    BLACK, ChartBuilder, Circle, Color, ErrorBar, IntoDrawingArea, IntoLogRange, LineSeries, PathElement,
    RGBColor, SVGBackend, SeriesLabelPosition, WHITE,
};

use crate::report::BenchReport;
use crate::report::number::{number, round_number};
use crate::server::ServerKind;

const SCENARIO: &str = "latency-curve";
const FIGURE_PREFIX: &str = "p99 ms at ";
const FIGURE_SUFFIX: &str = " requests/s";
const SIZE: (u32, u32) = (800, 460);
const FONT: &str = "sans-serif";
/// Colors of Okabe and Ito, which color-blind readers can tell apart.
const SERVERS: [(ServerKind, RGBColor); 3] = [
    (ServerKind::Kastle, RGBColor(0, 114, 178)),
    (ServerKind::Kafka, RGBColor(213, 94, 0)),
    (ServerKind::Baseline, RGBColor(0, 158, 115)),
];

/// The p99 latency at one rate, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq)]
struct CurvePoint {
    per_second: f64,
    median: f64,
    range: [f64; 2],
}

/// Returns the name of the measurement that the plot shows at this rate.
pub fn curve_figure(per_second: u32) -> String {
    format!("{FIGURE_PREFIX}{}{FIGURE_SUFFIX}", number(f64::from(per_second)))
}

impl BenchReport {
    /// Draws the median and the range of each server's p99 latency over the rates that it sustained.
    pub fn plot(&self) -> Result<String> {
        let curves = SERVERS.map(|(kind, color)| (kind, color, self.curve(kind)));
        let points = || curves.iter().flat_map(|(_, _, curve)| curve);
        let missing =
            || format!("cannot draw the plot: there are no results of {SCENARIO}; run that scenario");
        let [slowest, fastest] = extremes(points().map(|point| point.per_second)).with_context(missing)?;
        let [lowest, highest] = extremes(points().flat_map(|point| point.range)).with_context(missing)?;
        // Just beyond whole powers of ten, so that both ends of the axis have a label.
        let latencies =
            10_f64.powf(lowest.log10().floor() - 0.01)..10_f64.powf(highest.log10().ceil() + 0.01);
        let mut svg = String::new();
        let area = SVGBackend::with_string(&mut svg, SIZE).into_drawing_area();
        area.fill(&WHITE)?;
        let mut chart = ChartBuilder::on(&area)
            .caption("Produce latency: three nodes, acks=all, one record per request", (FONT, 22))
            .margin(20)
            .x_label_area_size(50)
            .y_label_area_size(70)
            .build_cartesian_2d((slowest / 1.25..fastest * 1.25).log_scale(), latencies.log_scale())?;
        chart
            .configure_mesh()
            .x_desc("Throughput (requests/s)")
            .y_desc("p99 latency (ms)")
            .x_label_formatter(&|&value| round_number(value))
            .y_label_formatter(&|&value| round_number(value))
            .label_style((FONT, 17))
            .bold_line_style(BLACK.mix(0.15))
            .light_line_style(BLACK.mix(0.05))
            .draw()?;
        for (kind, color, curve) in curves.iter().filter(|(_, _, curve)| !curve.is_empty()) {
            let (line, medians) =
                (color.stroke_width(2), curve.iter().map(|point| (point.per_second, point.median)));
            chart
                .draw_series(LineSeries::new(medians.clone(), line))?
                .label(kind.name())
                .legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], line));
            chart.draw_series(curve.iter().map(
                |&CurvePoint { per_second, median, range: [min, max] }| {
                    ErrorBar::new_vertical(per_second, min, median, max, color.mix(0.6), 6)
                },
            ))?;
            chart.draw_series(medians.map(|center| Circle::new(center, 4, color.filled())))?;
        }
        chart
            .configure_series_labels()
            .position(SeriesLabelPosition::LowerRight)
            .label_font((FONT, 17))
            .background_style(WHITE)
            .border_style(BLACK.mix(0.3))
            .draw()?;
        area.present()?;
        drop(chart);
        drop(area);
        Ok(svg)
    }

    /// Returns the rates that the server sustained in most of its rounds, in ascending order.
    fn curve(&self, kind: ServerKind) -> Vec<CurvePoint> {
        let rows = || self.rows.iter().filter(|row| row.scenario == SCENARIO);
        let rounds = rows().filter_map(|row| Some(row.values.get(&kind)?.len())).max().unwrap_or(0);
        let points = rows().filter_map(|row| {
            let rate = row.figure.strip_prefix(FIGURE_PREFIX)?.strip_suffix(FIGURE_SUFFIX)?;
            let (per_second, spread) = (rate.replace(',', "").parse().ok()?, row.spread(kind)?);
            let range = spread.range.unwrap_or([spread.median; 2]);
            (2 * row.values[&kind].len() > rounds).then_some(CurvePoint {
                per_second,
                median: spread.median,
                range,
            })
        });
        let mut points: Vec<CurvePoint> = points.collect();
        points.sort_by(|a, b| a.per_second.total_cmp(&b.per_second));
        points
    }
}

fn extremes(values: impl Iterator<Item = f64>) -> Option<[f64; 2]> {
    values.map(|value| [value; 2]).reduce(|[min, max], [value, _]| [min.min(value), max.max(value)])
}

#[cfg(test)]
mod tests {
    use super::{CurvePoint, SCENARIO, curve_figure};
    use crate::report::BenchReport;
    use crate::server::ServerKind::Kastle;

    #[test]
    fn a_rate_is_plotted_if_most_rounds_sustained_it() {
        let report = BenchReport::default()
            .with(SCENARIO, &curve_figure(1_000), Kastle, &[1.0, 3.0, 2.0])
            .with(SCENARIO, &curve_figure(2_000), Kastle, &[40.0]);
        assert_eq!(
            report.curve(Kastle),
            [CurvePoint { per_second: 1_000.0, median: 2.0, range: [1.0, 3.0] }]
        );
        let svg = report.plot().expect("a plot");
        assert!(svg.contains("Kastle") && !svg.contains("Kafka"), "{svg}");
    }

    #[test]
    fn a_plot_without_results_is_an_error() {
        let error = BenchReport::default().plot().expect_err("no results").to_string();
        assert_eq!(error, "cannot draw the plot: there are no results of latency-curve; run that scenario");
    }
}

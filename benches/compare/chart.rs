//! Draws the CPU ratios as an SVG bar chart.

use std::fmt::Write as _;

use anyhow::{Context, Result};

use crate::table::Run;

/// Layout, in pixels.
const LEFT: f64 = 110.0;
const TOP: f64 = 64.0;
const BAR_HEIGHT: f64 = 10.0;
const ROW_GAP: f64 = 6.0;
const WIDTH: f64 = 760.0;
/// Length of the longest bar.
const BAR_MAX: f64 = 590.0;

/// One per cluster size.
const COLORS: [&str; 3] = ["#1f6feb", "#e08a1e", "#2da44e"];

/// One bar per workload and cluster size, beside a line at etcd's cost.
pub fn cpu_ratios(runs: &[Run]) -> Result<String> {
    let ratios = |run: &Run| -> Option<Vec<f64>> {
        let ratio = |row: &crate::table::Row| row.samples.ratio(|sample| sample.cpu_us);
        run.rows.iter().map(ratio).collect()
    };
    let series: Option<Vec<_>> = runs.iter().map(ratios).collect();
    let series = series.context("the chart needs figures for etcd")?;
    let rows = &runs.first().context("no run to draw")?.rows;
    let scale = BAR_MAX / series.iter().flatten().copied().fold(1.0, f64::max);
    let row_height = BAR_HEIGHT * runs.len() as f64 + ROW_GAP;
    let bottom = TOP + row_height * rows.len() as f64;
    let mut svg = format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{}" font-family="sans-serif">
<rect width="100%" height="100%" fill="white"/>
<text x="{LEFT}" y="22" font-size="15">Server CPU per operation, relative to etcd (lower is better)</text>
"#,
        bottom + 10.0
    );
    let text = |x: f64, y: f64, style: &str, text: &str| {
        format!(r#"<text x="{x:.0}" y="{y:.0}" {style}>{text}</text>"#)
    };
    for (number, row) in rows.iter().enumerate() {
        let y = TOP + row_height * (number as f64 + 0.5) + 1.0;
        let style = r#"font-size="12" text-anchor="end""#;
        writeln!(svg, "{}", text(LEFT - 8.0, y, style, row.name))?;
    }
    for (place, (run, ratios)) in runs.iter().zip(&series).enumerate() {
        let fill = format!(r#"fill="{}""#, COLORS[place % COLORS.len()]);
        let plural = if run.nodes == 1 { "" } else { "s" };
        let legend = format!("■ {} member{plural}", run.nodes);
        let (x, style) = (
            LEFT + 110.0 * place as f64,
            format!(r#"font-size="12" {fill}"#),
        );
        writeln!(svg, "{}", text(x, 44.0, &style, &legend))?;
        for (number, ratio) in ratios.iter().enumerate() {
            let y = TOP + row_height * number as f64 + BAR_HEIGHT * place as f64;
            let (width, height) = (ratio * scale, BAR_HEIGHT - 1.0);
            let size = format!(r#"width="{width:.0}" height="{height}""#);
            writeln!(svg, r#"<rect x="{LEFT}" y="{y}" {size} {fill}/>"#)?;
            let (x, label) = (LEFT + width + 4.0, format!("{ratio:.2}"));
            writeln!(svg, "{}", text(x, y + 8.0, r#"font-size="9""#, &label))?;
        }
    }
    let x = LEFT + scale;
    let style = r#"font-size="12" text-anchor="middle""#;
    writeln!(svg, "{}", text(x, TOP - 8.0, style, "etcd"))?;
    let line = format!("M{x:.0} {TOP}V{bottom}");
    writeln!(
        svg,
        r#"<path d="{line}" stroke="gray" stroke-dasharray="4"/>"#
    )?;
    Ok(svg + "</svg>\n")
}

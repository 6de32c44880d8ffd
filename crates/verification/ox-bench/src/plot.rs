//! Renders a comparison as an SVG bar chart.

/// A bar in the chart, showing one workload's operations per CPU second relative to Apache
/// ZooKeeper.
pub(crate) struct ChartBar {
    pub(crate) name: String,
    pub(crate) ours: f64,
}

/// The chart's left margin, in pixels.
const LEFT_MARGIN: f64 = 230.0;
const MAX_BAR_WIDTH: f64 = 390.0;
const ROW_HEIGHT: usize = 22;

pub(crate) fn render_svg_chart(title: &str, reference: &str, bars: &[ChartBar]) -> String {
    let values = bars.iter().map(|bar| bar.ours);
    let scale = MAX_BAR_WIDTH / values.fold(1.0, f64::max);
    let height = ROW_HEIGHT * (bars.len() + 2);
    let mut lines = vec![
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" width="640" height="{height}" font-family="sans-serif" font-size="13">"#
        ),
        format!(r#"<rect width="640" height="{height}" fill="white"/>"#),
        format!(
            r#"<text x="8" y="18">{title}: operations per CPU second, times {reference}</text>"#
        ),
    ];
    for (row, ChartBar { name, ours }) in (2..).zip(bars) {
        let (line, top, right) = (row * ROW_HEIGHT, row * ROW_HEIGHT - 13, LEFT_MARGIN - 8.0);
        lines.push(format!(r#"<text x="8" y="{line}">{name}</text>"#));
        lines.push(format!(
            r#"<text x="{right}" y="{line}" text-anchor="end">{ours:.1}</text>"#
        ));
        let width = ours * scale;
        lines.push(format!(
            r#"<rect x="{LEFT_MARGIN}" y="{top}" width="{width:.0}" height="16" fill="steelblue"/>"#
        ));
    }
    lines.join("\n") + "\n</svg>\n"
}

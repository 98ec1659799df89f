//! The table, the chart and the remarks of the section on scaling.

use palisade_report::{Axis, Figure, Line, LineChart, Page, Stroke, Table, format};

use crate::results::{Scaling, ScalingPoint};

pub(crate) const TITLE: &str = "Scaling";

/// The activity of the model that is no overhead.
const PUTS: &str = "puts";

pub(crate) fn add_section(page: &mut Page, scaling: &Scaling) {
    page.heading(TITLE).paragraph(&scaling.method);
    if !scaling.points.is_empty() {
        page.figures([chart(scaling)]).table(&table(scaling));
    }
    for remark in remarks(scaling) {
        page.paragraph(&remark);
    }
}

pub(crate) fn table(scaling: &Scaling) -> Table {
    let headings =
        ["source", "mode", "nodes", "ranges", "puts/s", "relative to 3 nodes", "busiest node"];
    let mut table = Table::new(headings).numbers(2..headings.len());
    for point in &scaling.points {
        let smallest = scaling.points.iter().find(|other| is_of_curve(other, point));
        let ratio = point.puts_per_s.zip(smallest.and_then(|smallest| smallest.puts_per_s));
        table.row([
            source(point).to_owned(),
            point.mode.clone(),
            point.nodes.to_string(),
            format::count(point.ranges as f64),
            point.puts_per_s.map_or("failed".to_owned(), format::count),
            ratio.map_or_default(|(own, smallest)| format::significant(own / smallest)),
            point.model.as_ref().map_or_default(|model| format::decimal(model.highest_load, 2)),
        ]);
    }
    table
}

/// Says why no real nodes have run, and what limits the largest clusters of the model.
pub(crate) fn remarks(scaling: &Scaling) -> Vec<String> {
    let unsupported = scaling.unsupported.iter().map(|cause| {
        format!("No real nodes have run, because their CPU time can't be limited here: {cause}.")
    });
    let modelled = scaling.points.iter().filter(|point| point.model.is_some());
    let most_nodes = modelled.clone().map(|point| point.nodes).max();
    let largest = modelled.filter(|point| Some(point.nodes) == most_nodes);
    unsupported.chain(largest.filter_map(limit)).collect()
}

fn limit(point: &ScalingPoint) -> Option<String> {
    let activities = &point.model.as_ref()?.activities;
    let (_, of_puts) = activities.iter().find(|(name, _)| name == PUTS)?;
    let mut overheads = activities.iter().filter(|(name, _)| name != PUTS);
    let ((first, of_first), (second, of_second)) = overheads.next().zip(overheads.next())?;
    let [of_puts, of_first, of_second] = [*of_puts, *of_first, *of_second].map(format::percent);
    Some(format!(
        "What limits {}: {of_first} of the CPU time goes to {first}, {of_second} to {second}, and \
         {of_puts} to the puts themselves.",
        point.name()
    ))
}

fn source(point: &ScalingPoint) -> &'static str {
    if point.model.is_some() { "model" } else { "measured" }
}

fn is_of_curve(one: &ScalingPoint, other: &ScalingPoint) -> bool {
    (source(one), &one.mode) == (source(other), &other.mode)
}

/// Each mode has a colour. The lines of the model are dashed.
fn chart(scaling: &Scaling) -> Figure {
    let (nodes, rate) = (Axis::log("nodes", format::plain), Axis::log("a second", format::compact));
    let mut chart = LineChart::new("Puts against the number of nodes", nodes, rate);
    let is_of_line = |one: &ScalingPoint, other: &ScalingPoint| {
        is_of_curve(one, other) && one.has_fixed_ranges == other.has_fixed_ranges
    };
    for (at, first) in scaling.points.iter().enumerate() {
        if scaling.points[..at].iter().any(|earlier| is_of_line(earlier, first)) {
            continue;
        }
        let points = scaling.points.iter().filter(|point| is_of_line(point, first));
        let points = points.filter_map(|point| Some((f64::from(point.nodes), point.puts_per_s?)));
        let mut label = format!("{}, {}", first.mode, source(first));
        let mut color = usize::from(first.mode != scaling.points[0].mode);
        if first.has_fixed_ranges {
            label += &format!(" with {} ranges", format::count(first.ranges as f64));
            color += 2;
        }
        let stroke = if first.model.is_some() { Stroke::Dashed } else { Stroke::Solid };
        chart.lines.push(Line::new(label, color, points).stroke(stroke));
    }
    chart.figure()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::Modelled;

    #[test]
    fn section_marks_the_model_names_its_limit_and_says_why_nothing_was_measured() {
        let activities = [("heartbeats", 0.4), (PUTS, 0.3), ("syncs", 0.2), ("storage", 0.1)];
        let activities = activities.map(|(name, share)| (name.to_owned(), share)).to_vec();
        let point = |nodes, puts_per_s| ScalingPoint {
            mode: "raft".to_owned(),
            nodes,
            puts_per_s,
            model: Some(Modelled { highest_load: 1.25, activities: activities.clone() }),
            ..ScalingPoint::default()
        };
        let scaling = Scaling {
            unsupported: Some("cannot write <cpu.max>".to_owned()),
            points: vec![point(3, Some(100.0)), point(9, None), point(100, Some(2_500.0))],
            ..Scaling::default()
        };
        let markdown = table(&scaling).markdown();
        assert!(markdown.contains("| model | raft | 9 | 0 | failed |"), "{markdown}");
        assert!(markdown.contains("| 100 | 0 | 2,500 | 25.0 | 1.25 |"), "{markdown}");
        let mut page = Page::new("");
        add_section(&mut page, &scaling);
        let html = page.html();
        for part in ["<svg", "raft, model", "limited here: cannot write &lt;", "to heartbeats"] {
            assert!(html.contains(part), "the page lacks {part}");
        }
        assert_eq!(remarks(&scaling).len(), 2);
    }
}

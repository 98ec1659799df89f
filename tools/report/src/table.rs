//! A table of texts, for a page, a terminal or a Markdown document.

use std::iter;

use comfy_table::{CellAlignment, ContentLineStyle, LineStyle, TableStyle};

use crate::html::element;

const TERMINAL_STYLE: TableStyle = TableStyle::new()
    .header_lines(ContentLineStyle::none().junction(' '))
    .header_separator(LineStyle::none().fill('─').junction('─'))
    .content_lines(ContentLineStyle::none().junction(' '));

/// Rows of texts under headings. A line break in a text breaks the line only in a terminal.
///
/// ```
/// let mut table = palisade_report::Table::new(["mode", "ops/s"]).numbers(1..2);
/// table.row(["raft", "10,000"]);
/// assert_eq!(table.markdown(), "| mode | ops/s |\n| --- | ---: |\n| raft | 10,000 |\n");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    headings: Vec<String>,
    number_columns: Vec<usize>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Returns a table without rows.
    pub fn new(headings: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let headings = headings.into_iter().map(Into::into).collect();
        Self { headings, number_columns: Vec::new(), rows: Vec::new() }
    }

    /// Aligns these columns to the right. The first column is 0.
    pub fn numbers(mut self, columns: impl IntoIterator<Item = usize>) -> Self {
        self.number_columns.extend(columns.into_iter().take(self.headings.len()));
        self
    }

    /// Adds a row.
    ///
    /// # Panics
    ///
    /// Panics unless the row has one cell for each heading.
    pub fn row(&mut self, cells: impl IntoIterator<Item = impl Into<String>>) -> &mut Self {
        let cells: Vec<String> = cells.into_iter().map(Into::into).collect();
        assert_eq!(cells.len(), self.headings.len(), "a row has one cell for each heading");
        self.rows.push(cells);
        self
    }

    /// Returns true if the table has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Renders the table for a terminal, without a final line break. Replaces control characters.
    pub fn text(&self) -> String {
        let printable = |cell: &String| cell.replace(|it: char| it.is_control() && it != '\n', " ");
        let mut table = comfy_table::Table::new();
        table.load_style(TERMINAL_STYLE);
        table.set_header(self.headings.iter().map(printable));
        table.add_rows(self.rows.iter().map(|row| row.iter().map(printable)));
        for (index, column) in table.column_iter_mut().enumerate() {
            column.set_padding((0, 1));
            if self.number_columns.contains(&index) {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
        table.trim_fmt()
    }

    /// Renders the table as Markdown. Cells keep their inline Markdown, but cannot end a cell or
    /// begin an HTML element.
    pub fn markdown(&self) -> String {
        let rule = |column| if self.number_columns.contains(&column) { "---:" } else { "---" };
        let rules = (0..self.headings.len()).map(|column| rule(column).to_owned()).collect();
        let cell = |text: &String| {
            let text = text.replace('\\', "\\\\").replace('|', "\\|").replace('<', "\\<");
            format!("| {} ", text.replace(char::is_control, " "))
        };
        let rows = [&self.headings, &rules].into_iter().chain(&self.rows);
        rows.flat_map(|row| row.iter().map(cell).chain(iter::once("|\n".to_owned()))).collect()
    }

    pub(crate) fn html(&self) -> String {
        let class = |column| if self.number_columns.contains(&column) { "number" } else { "" };
        let row = |name, cells: &[String]| {
            let cells = cells.iter().enumerate().map(|(at, cell)| element(name, class(at), cell));
            format!("<tr>{}</tr>\n", cells.collect::<String>())
        };
        let head = row("th", &self.headings);
        let body: String = self.rows.iter().map(|cells| row("td", cells)).collect();
        format!(
            r#"<div class="wide"><table><thead>{head}</thead><tbody>{body}</tbody></table></div>"#
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_stay_text_and_numbers_align_in_every_form() {
        let mut table = Table::new(["name", "count"]).numbers(1..);
        table.row(["a|<\x1b", "7"]);
        assert!(table.html().contains("<td class=\"number\">7</td>"));
        assert!(table.markdown().ends_with("| --- | ---: |\n| a\\|\\<  | 7 |\n"));
        assert!(table.text().ends_with("a|<       7"), "{}", table.text());
    }
}

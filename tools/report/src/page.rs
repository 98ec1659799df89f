//! A self-contained HTML document.

use crate::{
    html::{Figure, element, escape},
    table::Table,
};

/// A report that is written from top to bottom. All texts are escaped.
#[derive(Clone, Debug)]
pub struct Page {
    title: String,
    body: String,
}

impl Page {
    /// Returns a page that has only its title.
    pub fn new(title: impl Into<String>) -> Self {
        Self { title: title.into(), body: String::new() }
    }

    /// Begins a section.
    pub fn heading(&mut self, text: &str) -> &mut Self {
        self.push(&element("h2", "", text))
    }

    /// Begins a part of a section.
    pub fn subheading(&mut self, text: &str) -> &mut Self {
        self.push(&element("h3", "", text))
    }

    /// Adds the main finding, in larger type.
    pub fn lead(&mut self, text: &str) -> &mut Self {
        self.push(&element("p", "lead", text))
    }

    /// Adds a paragraph.
    pub fn paragraph(&mut self, text: &str) -> &mut Self {
        self.push(&element("p", "", text))
    }

    /// Adds a remark, in gray.
    pub fn note(&mut self, text: &str) -> &mut Self {
        self.push(&element("p", "muted", text))
    }

    /// Adds a warning or a failure, in red.
    pub fn alert(&mut self, text: &str) -> &mut Self {
        self.push(&element("p", "alert", text))
    }

    /// Adds a command or the contents of a file, with its line breaks.
    pub fn code(&mut self, text: &str) -> &mut Self {
        self.push(&element("pre", "", text))
    }

    /// Adds a list with bullets.
    pub fn list(&mut self, items: impl IntoIterator<Item = impl AsRef<str>>) -> &mut Self {
        let items: String = items.into_iter().map(|it| element("li", "", it.as_ref())).collect();
        self.push(&format!("<ul>{items}</ul>"))
    }

    /// Adds a list of names, each with its definition or value.
    pub fn definitions(
        &mut self,
        entries: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
    ) -> &mut Self {
        self.push("<dl>");
        for (name, value) in entries {
            self.push(&(element("dt", "", name.as_ref()) + &element("dd", "", value.as_ref())));
        }
        self.push("</dl>")
    }

    /// Adds a table, which scrolls sideways if it is wider than the page.
    pub fn table(&mut self, table: &Table) -> &mut Self {
        self.push(&table.html())
    }

    /// Adds charts, side by side as far as the width allows.
    pub fn figures(&mut self, figures: impl IntoIterator<Item = Figure>) -> &mut Self {
        let figures: String = figures.into_iter().map(|figure| figure.0).collect();
        self.push(&format!("<div class=\"charts\">{figures}</div>"))
    }

    /// Adds a part that is collapsed until the reader opens it. `fill` adds its contents.
    pub fn details(&mut self, summary: &str, fill: impl FnOnce(&mut Self)) -> &mut Self {
        self.push("<details>").push(&element("summary", "", summary));
        fill(self);
        self.push("</details>")
    }

    /// Renders the whole document.
    pub fn html(&self) -> String {
        let (title, body, style) = (escape(&self.title), &self.body, include_str!("style.css"));
        format!(
            r#"<!DOCTYPE html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta name="color-scheme" content="light dark">
<title>{title}</title>
<style>{style}</style>
</head>
<body>
<main>
<h1>{title}</h1>
{body}</main>
</body>
</html>
"#
        )
    }

    fn push(&mut self, markup: &str) -> &mut Self {
        self.body.push_str(markup);
        self.body.push('\n');
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Axis, Dot, DotChart, DotRow, Line, LineChart, Mark};

    const TEXT: &str = "<q id=\"x\">&'";

    #[test]
    fn page_escapes_every_text_and_loads_nothing() {
        let axis = Axis::linear(TEXT, |_| TEXT.to_owned());
        let mut lines = LineChart::new(TEXT, axis.clone(), axis.clone());
        lines.lines.push(Line::new(TEXT, 0, [(1.0, 1.0)]));
        lines.marks.push(Mark::period(0.0, 1.0, TEXT));
        let mut dots = DotChart::new(TEXT, axis, |_| TEXT.to_owned());
        dots.rows.push(DotRow::new(TEXT, [Dot::new(TEXT, 0, 1.0, None)]));
        let mut page = Page::new(TEXT);
        page.heading(TEXT).subheading(TEXT).lead(TEXT).paragraph(TEXT).note(TEXT).alert(TEXT);
        page.code(TEXT).list([TEXT]).definitions([(TEXT, TEXT)]).details(TEXT, |_| {});
        page.table(Table::new([TEXT]).row([TEXT])).figures([lines.figure(), dots.figure()]);
        let html = page.html();
        assert!(html.contains("&lt;q id=&quot;x&quot;&gt;&amp;&#39;"));
        for text in ["<q", "://", "<script", "<link", "@import", "url(", "src="] {
            assert!(!html.contains(text), "{text}");
        }
    }
}

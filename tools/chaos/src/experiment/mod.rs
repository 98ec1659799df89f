//! An experiment as data. `docs/testing/chaos.md` describes each key.

mod checks;
mod sections;
#[cfg(test)]
mod tests;

pub(crate) use sections::{ClusterSection, Definition, Expectations, SteadyState};

use crate::error::InvalidExperiment;

/// A valid experiment, with the text from which it was read.
#[derive(Clone, Debug)]
pub struct Experiment {
    pub(crate) definition: Definition,
    pub(crate) text: String,
}

impl Experiment {
    /// Reads an experiment in TOML.
    ///
    /// # Errors
    ///
    /// Returns the first problem: wrong syntax, an unknown key, no hypothesis, a value beyond its
    /// limits, or a fault that does not fit the cluster or the duration.
    pub fn parse(text: &str) -> Result<Self, InvalidExperiment> {
        let read = toml::from_str(text).map_err(|error| InvalidExperiment(explain(text, &error)));
        let mut definition: Definition = read?;
        let rollback = definition.rollback.as_ref().map(|rollback| rollback.at);
        for timed in definition.faults.iter_mut().filter(|timed| timed.fault.lasts()) {
            timed.until = timed.until.or(rollback);
        }
        for text in [&mut definition.name, &mut definition.hypothesis] {
            *text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        }
        checks::check(&definition).map_err(InvalidExperiment)?;
        Ok(Self { definition, text: text.to_owned() })
    }

    /// Returns the name, as one line without control characters.
    pub fn name(&self) -> &str {
        &self.definition.name
    }

    /// Returns the hypothesis, as one line without control characters.
    pub fn hypothesis(&self) -> &str {
        &self.definition.hypothesis
    }

    /// Returns the name as that of a file: `Kill 1/3` becomes `kill-1-3`. It is never empty.
    pub fn file_name(&self) -> String {
        let words = self.name().split(|it: char| !it.is_alphanumeric());
        words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join("-").to_lowercase()
    }
}

/// Names the line without quoting it: a file of secrets may have been given by mistake.
fn explain(text: &str, error: &toml::de::Error) -> String {
    let mut message = error.message().trim().replace(char::is_control, "\u{fffd}");
    for (name, meaning) in [
        ("u16", "a whole number up to 65535"),
        ("u32", "a whole number from 0 on"),
        ("u64", "a whole number from 0 on"),
        ("f64", "a number"),
        ("a sequence", "a list in brackets"),
    ] {
        message = message.replace(&format!("expected {name}"), &format!("expected {meaning}"));
    }
    let Some((before, rest)) = error.span().and_then(|span| text.split_at_checked(span.start))
    else {
        return message;
    };
    let mut line = rest.chars().take_while(|it| *it != '\n');
    if let Some(space) = line.find(|it| it.is_whitespace() && !it.is_ascii()).map(u32::from) {
        message = format!("{message}: replace the invisible U+{space:04X} by a space");
    }
    format!("line {}: {message}", 1 + before.matches('\n').count())
}

//! A profile in the files `~/.aws/config` and `~/.aws/credentials`.

use std::{collections::BTreeMap, env, fs, io, path::PathBuf};

use super::environment::variable;

/// The settings of the profile that `AWS_PROFILE` names, or of the default one.
pub(super) struct Profile {
    pub(super) name: String,
    settings: BTreeMap<String, String>,
}

impl Profile {
    /// Fails for a profile that is named and does not exist.
    pub(super) fn read() -> Result<Self, String> {
        let named = variable(&["AWS_PROFILE"]);
        let name = named.clone().unwrap_or_else(|| "default".to_owned());
        let mut settings = BTreeMap::new();
        // The second file wins.
        for (path_variable, file) in
            [("AWS_CONFIG_FILE", "config"), ("AWS_SHARED_CREDENTIALS_FILE", "credentials")]
        {
            let usual = || Some(env::home_dir()?.join(".aws").join(file));
            let Some(path) = variable(&[path_variable]).map(PathBuf::from).or_else(usual) else {
                continue;
            };
            match fs::read_to_string(&path) {
                Ok(text) => settings.extend(section(&text, &name)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(format!("cannot read {}: {error}", path.display())),
            }
        }
        if named.is_some() && settings.is_empty() {
            return Err(format!("AWS_PROFILE names {name:?}, which no file of AWS has"));
        }
        Ok(Self { name, settings })
    }

    pub(super) fn get(&self, setting: &str) -> Option<&str> {
        self.settings.get(setting).map(String::as_str).filter(|value| !value.is_empty())
    }
}

/// Returns the settings under `[name]` or `[profile name]`.
fn section(text: &str, name: &str) -> Vec<(String, String)> {
    let (mut is_inside, mut settings) = (false, Vec::new());
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
        if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            is_inside = title.strip_prefix("profile ").unwrap_or(title).trim() == name;
        } else if is_inside && let Some((setting, value)) = line.split_once('=') {
            settings.push((setting.trim().to_ascii_lowercase(), value.trim().to_owned()));
        }
    }
    settings
}

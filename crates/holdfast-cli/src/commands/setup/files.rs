//! Builds the texts of the two settings files that `setup` writes, without any I/O.

use holdfast_client::shell_quote::quote;
use holdfast_terminal::failure::Failure;

pub(super) const ARCHIVE_PREFIX: &str = "HOLDFAST_ARCHIVE_";
/// The variables that the operator's shell file unsets: they would override it, or belong to another cluster.
const UNSET: &str = "HOLDFAST_ENDPOINT HOLDFAST_REST_ENDPOINT HOLDFAST_ADMIN_TOKEN HOLDFAST_ADMIN_TOKEN_FILE \
                     HOLDFAST_SECRET_KEY_FILE AWS_SESSION_TOKEN AWS_CA_BUNDLE";

/// The file that an operator's shell reads. The secret stays in one file, which `secret replace root-key` renews.
pub(super) fn shell_settings(variables: &[(&str, &str)]) -> String {
    let mut text =
        format!("# An operator's shell reads this file with `.`, and `holdfast setup` overwrites it.\nunset {UNSET}\n");
    text.extend((variables.iter()).map(|(name, value)| format!("export {name}={}\n", quote(value))));
    text + "export AWS_SECRET_ACCESS_KEY=\"$(sed -n 's/^AWS_SECRET_ACCESS_KEY=//p' \"$HOLDFAST_ROOT_KEY_FILE\")\"\n"
}

/// The `EnvironmentFile` of the backup's unit. Lines that are not set stay as the operator has written them.
pub(super) struct UnitSettings(pub(super) String);

impl UnitSettings {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let mut lines = self.0.lines().rev();
        let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('='))?;
        Some(value.trim().trim_matches(['"', '\'']))
    }

    /// The variables by which commands reach the store of an archive.
    pub(super) fn of_archive_store(&self) -> impl Iterator<Item = (&str, &str)> {
        let names = self.0.lines().filter_map(|line| Some(line.split_once('=')?.0));
        let is_wanted = |name: &&str| {
            name.starts_with(ARCHIVE_PREFIX) && name.bytes().all(|it| it == b'_' || it.is_ascii_alphanumeric())
        };
        names.filter(is_wanted).filter_map(|name| Some((name, self.get(name)?)))
    }

    /// Sets a variable in the backup unit's settings, or removes it for `None`.
    pub(super) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Failure> {
        if value.is_some_and(|value| value.contains(|c: char| c.is_control() || "\\'\"".contains(c))) {
            return Err(Failure::usage(
                format!("{name} has a quote, a backslash or a control character, which systemd would read otherwise"),
                "choose a value without these",
            ));
        }
        let (start, mut new) = (format!("{name}="), value.map(|value| format!("{name}={value}")));
        let replaced = |line: &str| {
            if line.starts_with(&start) {
                new.take()
            } else {
                Some(line.to_owned())
            }
        };
        let lines = Vec::from_iter(self.0.lines().filter_map(replaced));
        self.0 = lines.into_iter().chain(new).map(|line| line + "\n").collect();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::UnitSettings;

    #[test]
    fn a_variable_changes_in_its_place_and_other_lines_stay() {
        let mut settings = UnitSettings("#A=0\nA=1\nAB=\"2\"\nA=3\nC=4".to_owned());
        assert_eq!(
            [settings.get("A"), settings.get("AB"), settings.get("B")],
            [Some("3"), Some("2"), None]
        );
        for (name, value) in [("A", Some("5")), ("C", None), ("D", Some("6 7"))] {
            settings.set(name, value).unwrap();
        }
        assert!(settings.set("A", Some("8\nB=9")).is_err());
        assert_eq!(settings.0, "#A=0\nA=5\nAB=\"2\"\nD=6 7\n");
    }
}

//! MinIO's variables, and the translation of those that mean the same in MinIO mode and outside it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use holdfast_core::types::bucket::is_valid_key_id;
pub use holdfast_minio_volume::is_on;
use holdfast_minio_volume::{unclear_switches, unsupported_variables};
use holdfast_node::cluster::RootKey;
use holdfast_terminal::failure::{Exit, Failure};
use holdfast_terminal::input::flags::local_path;
use holdfast_terminal::input::secret_file;
use holdfast_text::text_file;

use crate::config::environment::{all_variables, describes_service};
use crate::config::host_names::cors_origin;
use crate::config::{NodeSettings, SECRET_BYTES_MIN};

/// The shortest root password in MinIO's variables, which is MinIO's own minimum.
const PASSWORD_BYTES_MIN: usize = 8;
/// The longest secret that the identity of a node can hold.
const PASSWORD_BYTES_MAX: usize = 1024;
const ENV_FILE_BYTES_MAX: u64 = 1 << 20;
/// Where Docker mounts secrets. MinIO looks there for a file that is given by its name alone.
const SECRETS_DIRECTORY: &str = "/run/secrets";
/// The file of variables that MinIO's image names by default. It need not exist.
const IMAGE_ENV_FILE: &str = "config.env";

pub const ROOT_RULES: &str = "MINIO_ROOT_USER needs 3 to 128 letters, digits, `-`, `_`, `.`, `@` and `+`, and \
     MINIO_ROOT_PASSWORD 8 to 1,024 characters on one line";

/// The `MINIO_…` variables that have not been translated into Holdfast's settings yet.
pub struct MinioVariables(pub BTreeMap<String, String>);

impl MinioVariables {
    /// Reads this process's `MINIO_…` variables, overridden by the file that `MINIO_CONFIG_ENV_FILE` names.
    pub fn read(warnings: &mut Vec<String>) -> Result<Self, Failure> {
        let mut variables = Self(all_variables("MINIO_"));
        let Some(name) = variables.take("MINIO_CONFIG_ENV_FILE") else {
            return Ok(variables);
        };
        let (name, path) = (name.trim(), find_file(&local_path(name.trim())?));
        if name == IMAGE_ENV_FILE && !path.as_deref().is_some_and(Path::is_file) {
            return Ok(variables);
        }
        let Some(path) = path else {
            warnings.push(format!(
                "MINIO_CONFIG_ENV_FILE has no effect, because {name} does not exist"
            ));
            return Ok(variables);
        };
        let text = text_file::read(&path, ENV_FILE_BYTES_MAX).map_err(|error| {
            Failure::io(format!("MINIO_CONFIG_ENV_FILE {name} cannot be read"), &error).exit(Exit::Usage)
        })?;
        variables.overrule(&text).map_err(|line| {
            let what = format!("line {line} of MINIO_CONFIG_ENV_FILE {name} sets no variable");
            Failure::usage(what, "write NAME=VALUE, or begin the line with #")
        })?;
        Ok(variables)
    }

    /// Overrides variables from the text of an environment file. The error is the number of an invalid line.
    fn overrule(&mut self, text: &str) -> Result<(), usize> {
        for (index, line) in text.lines().map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let assignment = line.strip_prefix("export ").unwrap_or(line);
            let (name, value) = assignment.split_once('=').ok_or(index + 1)?;
            let (name, value) = (name.trim(), value.trim());
            let unquote = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
            let value = unquote('"').or_else(|| unquote('\'')).unwrap_or(value);
            // Skips `MINIO_ADDRESS`, because MinIO has chosen its address before it reads the environment file.
            if name.starts_with("MINIO_") && name != "MINIO_ADDRESS" {
                self.0.insert(name.to_owned(), value.to_owned());
            }
        }
        self.0.retain(|_, value| !value.is_empty());
        Ok(())
    }

    /// Removes the white space around each value, as MinIO does. Returns the values that had some, as they were.
    pub fn trim(&mut self) -> BTreeMap<String, String> {
        let mut untrimmed = BTreeMap::new();
        for (name, value) in self.0.iter_mut().filter(|(_, value)| value.trim() != value.as_str()) {
            let trimmed = value.trim().to_owned();
            untrimmed.insert(name.clone(), std::mem::replace(value, trimmed));
        }
        self.0.retain(|_, value| !value.is_empty());
        untrimmed
    }

    /// Refuses the MinIO variables that Holdfast cannot honour. For values that release 0.4.0 read as "off", it returns
    /// the errors instead: they stop only a new cluster, because one with data must still start.
    pub fn check(&self, untrimmed: &BTreeMap<String, String>) -> Result<Vec<Failure>, Failure> {
        let unclear = unclear_switches(&self.0).into_iter();
        let mut of_founding = Vec::from_iter(
            unclear.map(|name| Failure::usage(format!("{name} is neither on nor off"), "set it to `on` or to `off`")),
        );
        let mut as_given = self.0.clone();
        as_given.extend(untrimmed.clone());
        let refused_as_given = unsupported_variables(&as_given);
        for (name, advice) in unsupported_variables(&self.0) {
            let what = format!("Holdfast cannot do what {name} asks for");
            let advice = format!("remove it, and {advice}");
            if refused_as_given.iter().any(|(refused, _)| *refused == name) {
                return Err(Failure::usage(format!("{what}, so it does not start"), advice));
            }
            of_founding.push(Failure::usage(what, advice));
        }
        Ok(of_founding)
    }

    pub fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    /// Takes a secret from the file in `NAME_FILE`, or else from the variable `NAME`. MinIO's image names a file for
    /// each secret, which need not exist. So only a missing file with a full path is an error.
    pub fn take_secret(&mut self, name: &str) -> Result<Option<String>, Failure> {
        let (value, file) = (self.take(name), self.take(&format!("{name}_FILE")));
        let path = file.map(local_path).transpose()?.and_then(|file| {
            let is_required = value.is_none() && file.is_absolute();
            find_file(&file).or_else(|| is_required.then_some(file))
        });
        let Some(path) = path else { return Ok(value) };
        let secret = secret_file::read(&path).map_err(|mut failure| {
            failure.what.insert_str(0, &format!("{name}_FILE: "));
            failure
        })?;
        Ok(Some(secret))
    }

    /// Warns of each variable that was not translated. Values may be secret, and are not shown.
    pub fn warn_of_rest(self, warnings: &mut Vec<String>) {
        let unused = self.0.iter().filter(|(name, value)| !describes_service(name, value));
        warnings.extend(unused.map(|(name, _)| no_effect(name)));
    }
}

fn find_file(name: &Path) -> Option<PathBuf> {
    let places = [Path::new(SECRETS_DIRECTORY).join(name), PathBuf::from(name)];
    places.into_iter().find(|path| path.exists())
}

pub fn no_effect(name: &str) -> String {
    format!("the variable {name} has no effect in Holdfast")
}

/// The items of a list, with the separators of both MinIO and Bitnami.
pub fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ';', ' ']).filter(|item| !item.is_empty())
}

/// Makes a root key of MinIO's root user and password, or `None` if either is invalid. Warns of a weak password.
pub fn root_key(id: String, secret: String, warnings: &mut Vec<String>) -> Option<RootKey> {
    let is_valid = is_valid_key_id(&id)
        && (PASSWORD_BYTES_MIN..=PASSWORD_BYTES_MAX).contains(&secret.len())
        && !secret.contains(char::is_control);
    if is_valid && secret.len() < SECRET_BYTES_MIN {
        warnings.push(format!(
            "INSECURE: MINIO_ROOT_PASSWORD can be guessed. For data that matters, set it to {SECRET_BYTES_MIN} \
             characters or more. An existing cluster with several servers, or one that is started with --data, needs \
             `holdfast secret replace root-key` instead"
        ));
    }
    is_valid.then_some(RootKey { id, secret })
}

/// The setting that a variable stands for, if it is one of those that mean the same in and outside MinIO mode.
pub fn plain_setting(name: &str, value: &str, warnings: &mut Vec<String>) -> Option<NodeSettings> {
    let mut settings = NodeSettings::default();
    match name {
        "MINIO_SERVER_URL" => settings.s3_advertise = Some(value.to_owned()),
        "MINIO_BROWSER_REDIRECT_URL" => settings.rest_advertise = Some(value.to_owned()),
        "MINIO_SITE_REGION" | "MINIO_REGION" | "MINIO_REGION_NAME" => settings.region = Some(value.to_owned()),
        "MINIO_DOMAIN" => settings.base_domains = Some(items(value).map(str::to_owned).collect()),
        "MINIO_API_CORS_ALLOW_ORIGIN" => {
            let unfit = items(value).filter(|item| cors_origin(item).is_none());
            warnings.extend(
                unfit.map(|item| format!("{item} in {name} has no effect: write https://HOST, with at most one *")),
            );
            settings.cors_origins = Some(items(value).filter_map(cors_origin).collect());
        }
        _ => return None,
    }
    Some(settings)
}

#[cfg(test)]
impl MinioVariables {
    /// Takes `NAME=VALUE` without the prefix, separated by `|`.
    pub fn of(line: &str) -> Self {
        let pairs = line.split('|').filter_map(|pair| pair.split_once('='));
        Self(
            pairs
                .map(|(name, value)| (format!("MINIO_{name}"), value.to_owned()))
                .collect(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_variables_overrules_the_environment() {
        let mut variables = MinioVariables::of("ROOT_USER=old|DOMAIN=a.org");
        let file = "# root\n\nexport MINIO_ROOT_USER=\"a=b\"\nMINIO_DOMAIN=''\nMINIO_ADDRESS=:1\nOTHER=1";
        assert_eq!(variables.overrule(file), Ok(()));
        assert_eq!(variables.0, MinioVariables::of("ROOT_USER=a=b").0);
        assert_eq!(variables.overrule("# root\nsecret"), Err(2));
    }

    #[test]
    fn values_are_trimmed_and_a_switch_that_once_counted_as_off_stops_only_a_founding() {
        for (line, expected) in [
            (
                "NOTIFY_WEBHOOK_ENABLE_A=on |API_ROOT_ACCESS=on\n|ETCD_ENDPOINTS= ",
                Some(0),
            ),
            ("NOTIFY_WEBHOOK_ENABLE_A=onn", Some(1)),
            ("NOTIFY_KAFKA_ENABLE=on ", Some(1)),
            (
                "IDENTITY_OPENID_CONFIG_URL=https://a|IDENTITY_OPENID_ENABLE=on\n",
                Some(1),
            ),
            ("IDENTITY_LDAP_SERVER_ADDR=ldap:636|IDENTITY_LDAP_ENABLE= ", Some(1)),
            ("IDENTITY_LDAP_SERVER_ADDR=ldap:636\n|IDENTITY_LDAP_ENABLE=on", None),
            ("NOTIFY_KAFKA_ENABLE=on", None),
            ("API_ROOT_ACCESS=off ", None),
        ] {
            let mut variables = MinioVariables::of(line);
            let untrimmed = variables.trim();
            assert_eq!(variables.check(&untrimmed).ok().map(|it| it.len()), expected, "{line}");
        }
    }

    #[test]
    fn only_a_missing_file_that_nothing_replaces_is_an_error() {
        let secret = |line: &str| {
            MinioVariables::of(line)
                .take_secret("MINIO_A")
                .map_err(|failure| failure.what)
        };
        assert_eq!(secret("A_FILE=no-such-secret"), Ok(None));
        assert_eq!(secret("A=x|A_FILE=/nonexistent"), Ok(Some("x".to_owned())));
        assert!(secret("A_FILE=/nonexistent").is_err_and(|what| what.starts_with("MINIO_A_FILE")));
    }
}

//! Reads secrets from the files that the settings name.

use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file;

use crate::config::{NodeSettings, environment, vault};

impl NodeSettings {
    /// Sets each secret from its `…_file` setting, and warns of files that other users can read. Call this only once,
    /// because a pipe cannot be read again.
    pub fn read_secret_files(mut self, warnings: &mut Vec<String>) -> Result<Self, Failure> {
        for (secret, file) in [
            (&mut self.admin_token, &self.admin_token_file),
            (&mut self.root_secret_key, &self.root_secret_key_file),
            (&mut self.first_secret_key, &self.first_secret_key_file),
        ] {
            let Some(path) = file else { continue };
            *secret = Some(secret_file::read(path)?);
            warnings.extend(secret_file::open_to_others(path));
        }
        if let Some(Err(error)) = self
            .master_key_file
            .as_deref()
            .map(holdfast_objects::encryption::MasterKey::read_all)
        {
            return Err(Failure::usage(
                error.to_string(),
                "copy the file of another node, or make the first key with `openssl rand -hex 32`",
            ));
        }
        vault::check_ca(&self)?;
        warnings.extend(environment::empty_variable_warnings(&self));
        let read_later = [
            &self.token_file,
            &self.cluster_secret_file,
            &self.tls_key,
            &self.master_key_file,
            &self.vault_token_file,
        ];
        warnings.extend(
            read_later
                .into_iter()
                .flatten()
                .filter_map(|path| secret_file::open_to_others(path)),
        );
        Ok(self)
    }

    pub const fn has_secret(&self) -> bool {
        self.admin_token.is_some()
            || self.root_secret_key.is_some()
            || self.first_secret_key.is_some()
            || self.token.is_some()
    }
}

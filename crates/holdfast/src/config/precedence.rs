//! Combines the settings of several sources, of which the first one wins.

use crate::config::settings::NodeSettings;

impl NodeSettings {
    /// Fills each setting that is unset here from `other`.
    pub fn or(self, other: Self) -> Self {
        Self {
            data: self.data.or(other.data),
            found: self.found.or(other.found),
            cluster_of: self.cluster_of.or(other.cluster_of),
            join: self.join.or(other.join),
            token: self.token.or(other.token),
            token_file: self.token_file.or(other.token_file),
            cluster_secret_file: self.cluster_secret_file.or(other.cluster_secret_file),
            admit_by_secret: self.admit_by_secret.or(other.admit_by_secret),
            name: self.name.or(other.name),
            zone: self.zone.or(other.zone),
            host: self.host.or(other.host),
            capacity: self.capacity.or(other.capacity),
            witness: self.witness.or(other.witness),
            bind: self.bind.or(other.bind),
            s3_bind: self.s3_bind.or(other.s3_bind),
            rest_bind: self.rest_bind.or(other.rest_bind),
            node_bind: self.node_bind.or(other.node_bind),
            advertise: self.advertise.or(other.advertise),
            s3_advertise: self.s3_advertise.or(other.s3_advertise),
            rest_advertise: self.rest_advertise.or(other.rest_advertise),
            node_advertise: self.node_advertise.or(other.node_advertise),
            region: self.region.or(other.region),
            base_domains: self.base_domains.or(other.base_domains),
            cors_origins: self.cors_origins.or(other.cors_origins),
            website_domains: self.website_domains.or(other.website_domains),
            website_hosts: self.website_hosts.or(other.website_hosts),
            tls_cert: self.tls_cert.or(other.tls_cert),
            tls_key: self.tls_key.or(other.tls_key),
            tls_auto: self.tls_auto.or(other.tls_auto),
            secrets_without_tls: self.secrets_without_tls.or(other.secrets_without_tls),
            trusted_proxies: self.trusted_proxies.or(other.trusted_proxies),
            presigned_v2: self.presigned_v2.or(other.presigned_v2),
            admin_token_file: self.admin_token_file.or(other.admin_token_file),
            root_secret_key_file: self.root_secret_key_file.or(other.root_secret_key_file),
            first_secret_key_file: self.first_secret_key_file.or(other.first_secret_key_file),
            admin_token: self.admin_token.or(other.admin_token),
            root_access_key: self.root_access_key.or(other.root_access_key),
            root_secret_key: self.root_secret_key.or(other.root_secret_key),
            first_buckets: self.first_buckets.or(other.first_buckets),
            first_access_key: self.first_access_key.or(other.first_access_key),
            first_secret_key: self.first_secret_key.or(other.first_secret_key),
            unsafe_no_sync: self.unsafe_no_sync.or(other.unsafe_no_sync),
            metadata: self.metadata.or(other.metadata),
            let_disks_sleep: self.let_disks_sleep.or(other.let_disks_sleep),
            reserve: self.reserve.or(other.reserve),
            trust_clock: self.trust_clock.or(other.trust_clock),
            allow_shared_disk: self.allow_shared_disk.or(other.allow_shared_disk),
            unsafe_disk_timeout_s: self.unsafe_disk_timeout_s.or(other.unsafe_disk_timeout_s),
            disk_lost: self.disk_lost.or(other.disk_lost),
            master_key_file: self.master_key_file.or(other.master_key_file),
            master_key_vault: self.master_key_vault.or(other.master_key_vault),
            vault_token_file: self.vault_token_file.or(other.vault_token_file),
            vault_key: self.vault_key.or(other.vault_key),
            vault_mount: self.vault_mount.or(other.vault_mount),
            vault_namespace: self.vault_namespace.or(other.vault_namespace),
            vault_ca: self.vault_ca.or(other.vault_ca),
            unsafe_vault_minute_ms: self.unsafe_vault_minute_ms.or(other.unsafe_vault_minute_ms),
            unsafe_lifecycle_day_s: self.unsafe_lifecycle_day_s.or(other.unsafe_lifecycle_day_s),
            unsafe_usage_day_s: self.unsafe_usage_day_s.or(other.unsafe_usage_day_s),
            dead_wait_s: self.dead_wait_s.or(other.dead_wait_s),
            compare_every_s: self.compare_every_s.or(other.compare_every_s),
            scrub_every_s: self.scrub_every_s.or(other.scrub_every_s),
            connections_max: self.connections_max.or(other.connections_max),
            body_memory: self.body_memory.or(other.body_memory),
            cache_memory: self.cache_memory.or(other.cache_memory),
            send_timeout_s: self.send_timeout_s.or(other.send_timeout_s),
            shutdown_delay_s: self.shutdown_delay_s.or(other.shutdown_delay_s),
            message_life_ms: self.message_life_ms.or(other.message_life_ms),
            commit_within_s: self.commit_within_s.or(other.commit_within_s),
            log_format: self.log_format.or(other.log_format),
            log: self.log.or(other.log),
        }
    }

    /// Clears the settings for founding or joining a cluster, which only a new node uses.
    pub fn without_bootstrap(self) -> Self {
        Self {
            found: None,
            cluster_of: None,
            join: None,
            token: None,
            token_file: None,
            cluster_secret_file: None,
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_source_wins() {
        let flags = NodeSettings {
            zone: Some("a".to_owned()),
            ..NodeSettings::default()
        };
        let file = NodeSettings {
            zone: Some("b".to_owned()),
            name: Some("n".to_owned()),
            ..NodeSettings::default()
        };
        let both = flags.or(file);
        assert_eq!((both.zone.as_deref(), both.name.as_deref()), (Some("a"), Some("n")));
    }
}

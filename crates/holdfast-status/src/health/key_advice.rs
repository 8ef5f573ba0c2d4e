//! What to do about a master key that is missing, or that Vault does not unwrap (rule U7).
//!
//! **Invariants**
//! - No step restarts a server, because its memory may hold the last copy of the key.
//! - Giving up is only the last way, and only if no node that answers has the key.

use holdfast_client::types::advice::{Advice, AdviceStep, StepKind};
use holdfast_objects::encryption::vault::VaultFault;

use super::steps::Step;

const WHILE_HELD: &str =
    "Until Vault unwraps the key, restart no server, and keep a backup (`holdfast backup create`).";
const ONCE_MISSING: &str = "Keep the earlier backups, because `holdfast backup create` cannot read encrypted objects now, \
                            and restart no server: a gateway may still have the key.";

/// What the servers know about the master key, as far as the advice depends on it.
pub(super) struct KeyCustody<'a> {
    pub(super) is_in_vault: bool,
    /// Whether some server can still decrypt.
    pub(super) is_held: bool,
    /// The REST endpoint of a node that has the key, if another node lacks it and so could not run the commands.
    pub(super) holder_rest: Option<&'a str>,
    /// The names of the members that are down.
    pub(super) down: &'a [&'a str],
}

impl KeyCustody<'_> {
    /// `is_local`: only servers without the key have this fault, while Vault serves another one.
    pub(super) fn on_vault_fault(&self, fault: VaultFault, is_local: bool) -> Advice {
        let remedy = match fault {
            VaultFault::Sealed => Some(AdviceStep::new(StepKind::UnsealVault, "unseal Vault")),
            VaultFault::Unreachable => Some(AdviceStep::new(
                StepKind::BringBackVault,
                "bring Vault back: check it, the network to it and --vault-ca",
            )),
            VaultFault::NoToken => Some(supply_token().followed_by(" once Vault has the transit key")),
            VaultFault::TokenRejected => Some(supply_token().followed_by(", and check its policy")),
            VaultFault::OtherRefusal => Some(AdviceStep::new(
                StepKind::BringBackVault,
                "remove the cause that Vault names",
            )),
            VaultFault::KeyRetired => Some(AdviceStep::new(
                StepKind::LowerMinDecryptionVersion,
                "lower `min_decryption_version` of the transit key again",
            )),
            VaultFault::KeyRejected | VaultFault::KeyAbsent if is_local => Some(same_settings()),
            VaultFault::KeyRejected | VaultFault::KeyAbsent => (!self.is_in_vault).then(create_transit_key),
        };
        let advice = Advice::first(remedy);
        match (self.is_in_vault, self.is_held) {
            (false, _) => advice.caution(WHILE_HELD),
            (true, true) => self.with_rescue(advice, fault).caution(WHILE_HELD),
            (true, false) => self.with_last_resorts(advice, fault).caution(ONCE_MISSING),
        }
    }

    /// Adds the ways that lose nothing, because a node still has the key.
    fn with_rescue(&self, advice: Advice, fault: VaultFault) -> Advice {
        // A backup may take longer than the refusals are tolerated, so the token files go first.
        let pause = [remove_token_files(), self.at_holder(Step::BackUp.into())];
        if !fault.concerns_key() {
            return advice.otherwise(pause.into_iter().chain([new_vault(), supply_token(), self.replace()]));
        }
        let create = (fault == VaultFault::KeyAbsent).then(create_transit_key);
        advice
            .otherwise(create.into_iter().chain([self.replace().followed_by(" at once")]))
            .otherwise(pause.into_iter().chain([restore_vault(), supply_token()]))
    }

    /// Adds the ways that remain once no node has the key. Giving up needs a transit key that rejects the master key.
    fn with_last_resorts(&self, advice: Advice, fault: VaultFault) -> Advice {
        let preparation = match fault {
            VaultFault::KeyRejected => Vec::new(),
            VaultFault::KeyAbsent => vec![create_transit_key()],
            _ => vec![new_vault(), supply_token()],
        };
        let give_up = self.give_up().followed_by(", which loses the encrypted objects");
        advice
            .otherwise(self.bring_back())
            .otherwise([restore_vault(), supply_token()])
            .otherwise(preparation.into_iter().chain([give_up]))
    }

    /// For servers that lack a key in Vault, although none of their calls has failed. `have_asked`: all have a Vault.
    pub(super) fn on_missing_answer(have_asked: bool) -> Advice {
        let wait = AdviceStep::new(StepKind::Wait, "wait a few seconds for Vault's first answer");
        Advice::first(have_asked.then_some(wait))
            .otherwise([same_settings()])
            .caution("Keep a backup (`holdfast backup create`), and restart no server that has the key.")
    }

    /// For servers whose file lacks the key.
    pub(super) fn on_missing_file(&self) -> Advice {
        let advice = Advice::first([AdviceStep::new(
            StepKind::RestoreKeyFile,
            "put the key into --master-key-file there",
        )]);
        if self.is_held {
            let replace = self.at_holder(AdviceStep::run(StepKind::ReplaceMasterKey, REPLACE));
            advice
                .otherwise([new_key_file(), replace])
                .caution("Until then, restart no server that has the key.")
        } else {
            let give_up = self.give_up().followed_by(" if no server and no backup has the key");
            advice.otherwise(self.bring_back()).otherwise([new_key_file(), give_up])
        }
    }

    /// For nodes that have a Vault which does not wrap the key.
    pub(super) fn on_unused_vault() -> Advice {
        let replace =
            AdviceStep::run(StepKind::ReplaceMasterKey, REPLACE).followed_by(" once all servers have the settings");
        Advice::first([replace])
            .otherwise([AdviceStep::new(
                StepKind::Other,
                "remove the settings for Vault if the key is to stay where it is",
            )])
            .caution("A key in Vault is lost with Vault, so back up Vault, and the cluster (`holdfast backup create`).")
    }

    /// A node that is down gets the new key from Vault at its start, so the replacement need not wait for it.
    fn replace(&self) -> AdviceStep {
        let words = REPLACE.into_iter().chain(self.skip_down());
        self.at_holder(AdviceStep::run(StepKind::ReplaceMasterKey, words))
    }

    /// Both commands on the master key are refused without this flag while a member is down.
    fn skip_down(&self) -> Option<&'static str> {
        (!self.down.is_empty()).then_some("--skip-down")
    }

    /// The way that precedes giving up, because nobody knows whether the members that are down have the key.
    fn bring_back(&self) -> Option<AdviceStep> {
        let step = AdviceStep::new(
            StepKind::BringBack,
            "bring back the nodes that are down, which may have the key",
        );
        (!self.down.is_empty()).then(|| step.of_members(self.down.iter().copied()))
    }

    fn give_up(&self) -> AdviceStep {
        let words = ["secret", "give-up", "master-key"].into_iter().chain(self.skip_down());
        AdviceStep::run(StepKind::GiveUpMasterKey, words)
    }

    /// Sends the step's command to a node that has the key.
    fn at_holder(&self, step: AdviceStep) -> AdviceStep {
        let Some(rest) = self.holder_rest else { return step };
        let mut step = step.followed_by(&format!(" with `--rest-endpoint {rest}`"));
        step.command.extend(["--rest-endpoint", rest].map(str::to_owned));
        step
    }
}

const REPLACE: [&str; 3] = ["secret", "replace", "master-key"];

fn supply_token() -> AdviceStep {
    AdviceStep::new(StepKind::SupplyToken, "put a valid token into --vault-token-file")
}

fn remove_token_files() -> AdviceStep {
    let text = "remove every token file so that refusals cannot erase the key";
    AdviceStep::new(StepKind::RemoveTokenFiles, text)
}

fn new_vault() -> AdviceStep {
    AdviceStep::new(StepKind::SetUpVault, "set up a new Vault at the same address")
}

fn create_transit_key() -> AdviceStep {
    AdviceStep::new(StepKind::SetUpVault, "create the transit engine and its key")
}

fn restore_vault() -> AdviceStep {
    AdviceStep::new(
        StepKind::RestoreVault,
        "restore Vault from a backup that has the key's version",
    )
}

fn same_settings() -> AdviceStep {
    let text = "set --master-key-vault, --vault-mount and --vault-key there as on the other servers";
    AdviceStep::new(StepKind::CorrectSettings, text)
}

fn new_key_file() -> AdviceStep {
    AdviceStep::new(
        StepKind::WriteKeyFile,
        "put a new key on the first line of that file on every server",
    )
}

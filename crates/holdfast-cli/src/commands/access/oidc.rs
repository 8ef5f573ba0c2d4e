//! `oidc`: sets, lists and deletes the OpenID Connect providers that the cluster trusts.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use holdfast_client::field;
use holdfast_client::types::identity::ProviderDetails;
use holdfast_terminal::connection::RestArgs;
use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::policy_file;
use holdfast_terminal::input::secret_file::read_argument;
use holdfast_terminal::print::{Printer, print_warnings, table};
use serde_json::{Value, json};

use crate::commands::access::release;

#[derive(Subcommand, Debug)]
pub enum OidcCommand {
    /// Add a provider, or replace all its settings
    Set(Box<ProviderArgs>),
    /// List all providers
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        rest: RestArgs,
    },
    /// Delete a provider, and end its temporary keys and console sessions
    Delete {
        /// Name of the provider
        name: String,
        #[command(flatten)]
        rest: RestArgs,
    },
}

#[derive(Args, Debug)]
pub struct ProviderArgs {
    /// Name of the provider, for roles and for the console's button
    name: String,
    /// Its URL, exactly as in the claim iss of its tokens
    #[arg(long, value_name = "URL")]
    issuer: String,
    /// The id that Holdfast has at the provider. Tokens must have it in the claim aud or azp
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// The claim that lists groups, for example realm_access.roles. Default: groups
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Each group in a token gives the named policy of the same name, so whoever names groups there decides rights here
    #[arg(long)]
    groups_name_policies: bool,
    /// Offer the provider on the console's sign-in page
    #[arg(long)]
    console: bool,
    /// A file with the client secret, if the provider wants one
    #[arg(long = "client-secret-file", value_name = "FILE", requires = "console", value_parser = read_argument)]
    client_secret: Option<String>,
    /// What the console asks for beside openid. Default: profile,email
    #[arg(long, value_delimiter = ',', requires = "console")]
    scopes: Vec<String>,
    /// Where else the provider has its keys or its token endpoint. Can be repeated
    #[arg(long, value_name = "URL")]
    other_origin: Vec<String>,
    /// The authority of the provider's certificate, in PEM. Without it, those of each node's system
    #[arg(long, value_name = "FILE")]
    provider_ca: Option<PathBuf>,
    /// Another application whose tokens are accepted if they have the client id in aud. Can be repeated
    #[arg(long, value_name = "ID")]
    trust_client: Vec<String>,
    /// The provider's public keys as a JWK Set, if the nodes cannot fetch them. Set it again when they change
    #[arg(long, value_name = "FILE", conflicts_with = "console")]
    keys_file: Option<PathBuf>,
    #[command(flatten)]
    rest: RestArgs,
}

pub async fn run(command: OidcCommand, json: bool) -> Result<(), Failure> {
    let mut out = Printer::new(json);
    match command {
        OidcCommand::Set(args) => set(&args, &mut out).await?,
        OidcCommand::List { rest } => {
            let answer = rest.client()?.providers_in_detail().await?;
            let mut rows = table(&["provider", "issuer", "client id", "console", "groups name policies"]);
            for (name, provider) in field!(answer.providers).entries() {
                if json {
                    out.line("", || json!({ "name": name, "provider": provider.json() }))?;
                }
                let flags = [provider.console, provider.groups_name_policies];
                let [console, names_policies] = flags.map(|is_on| if is_on { "yes" } else { "no" });
                rows.add([name, &provider.issuer, &provider.client_id, console, names_policies].map(str::to_owned));
            }
            if !json {
                out.lines(rows, || Value::Null)?;
            }
            print_warnings(&answer.warnings);
        }
        OidcCommand::Delete { name, rest } => {
            rest.client()?.delete_provider(&name).await?;
            out.line(
                format!("deleted {name}"),
                || json!({ "name": name, "state": "deleted" }),
            )?;
        }
    }
    out.finish()
}

async fn set(args: &ProviderArgs, out: &mut Printer) -> Result<(), Failure> {
    let name = &args.name;
    let mut provider = ProviderDetails::default();
    provider.issuer.clone_from(&args.issuer);
    provider.client_id.clone_from(&args.client_id);
    provider.client_secret.clone_from(&args.client_secret);
    provider.groups_claim.clone_from(&args.groups_claim);
    provider.groups_name_policies = args.groups_name_policies;
    provider.console = args.console;
    provider.scopes.clone_from(&args.scopes);
    provider.other_origins.clone_from(&args.other_origin);
    provider.ca = args.provider_ca.as_deref().map(read).transpose()?;
    provider.trusted_clients.clone_from(&args.trust_client);
    provider.keys = args.keys_file.as_deref().map(read).transpose()?;
    let rest = args.rest.client()?;
    if args.groups_name_policies {
        release::require_for("--groups-name-policies", &rest).await?;
    }
    let answer = rest.define_provider(name, &provider).await?;
    let stored = field!(answer.providers)
        .entries()
        .find_map(|(its_name, stored)| (its_name == name).then(|| stored.json()));
    let mut next = if args.groups_name_policies {
        format!("{name} is set. Give a group rights with: holdfast policy set GROUP --rights read")
    } else {
        format!(
            "{name} is set. Give a group rights with: holdfast role set ROLE --trust group:{name}:GROUP --rights read"
        )
    };
    if args.console {
        next += &format!("\nAt the provider, allow the redirect URI https://YOUR-CONSOLE/console/sign-in/{name}");
    }
    out.lines(next, || json!({ "name": name, "provider": stored }))
}

fn read(path: &Path) -> Result<String, Failure> {
    Ok(policy_file::text(path)?.trim().to_owned())
}

//! Makes a certificate for loopback, signed by an authority for this cluster alone, whose key is
//! thrown away.
//!
//! A self-signed certificate would not do: rustls and OpenSSL disagree on whether to trust one.

use std::path::Path;

use holdfast_terminal::failure::Failure;
use holdfast_terminal::input::secret_file::write_secret;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};

use crate::config::host_names::WEBSITE_DOMAIN_DEFAULT;
use crate::dev::cluster::make_dir;

/// Writes `ca.pem`, `node.pem` and `node.key` into a directory.
pub fn write(dir: &Path) -> Result<(), Failure> {
    let (ca, chain, key) = make().map_err(|error| {
        Failure::new(
            format!("cannot make a certificate: {error}"),
            "run without --tls, and report this as a bug",
        )
    })?;
    make_dir(dir)?;
    write_secret(&dir.join("ca.pem"), &ca)?;
    write_secret(&dir.join("node.pem"), &chain)?;
    write_secret(&dir.join("node.key"), &key)
}

fn make() -> Result<(String, String, String), rcgen::Error> {
    let mut authority = CertificateParams::default();
    authority.distinguished_name.push(DnType::CommonName, "Holdfast dev");
    authority.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let authority_key = KeyPair::generate()?;
    let authority_pem = authority.self_signed(&authority_key)?.pem();

    let websites = format!("*.{WEBSITE_DOMAIN_DEFAULT}");
    let names = ["localhost", "127.0.0.1", "::1", &websites].map(str::to_owned);
    let mut node = CertificateParams::new(names)?;
    node.distinguished_name.push(DnType::CommonName, "localhost");
    node.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    node.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    // OpenSSL's strict mode, the default since Python 3.13, requires the authority key identifier.
    node.use_authority_key_identifier_extension = true;
    let node_key = KeyPair::generate()?;
    let issuer = Issuer::new(authority, &authority_key);
    let node_pem = node.signed_by(&node_key, &issuer)?.pem();
    Ok((
        authority_pem.clone(),
        format!("{node_pem}{authority_pem}"),
        node_key.serialize_pem(),
    ))
}

//! Carries new keys from one member to another (rule L9), each offer on a connection of its own.
//!
//! **Invariant:** keys travel only from the dialling side, so no client can ask a node for them.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use holdfast_core::types::ids::NodeId;
use rustls::pki_types::CertificateDer;
use tokio::time::timeout;

use super::frame::FrameKind;
use super::{FrameReader, FrameWriter, PeerConnections, Shared, WireError, dial};
use crate::tls::MemberTls;

/// The timeout of a key offer. A member first stores the keys, and moves its connections and gateways.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);
const OFFER_BYTES_MAX: usize = 64 << 10;

/// Holds the keys of a node, which change while it runs.
#[async_trait]
pub(crate) trait KeyHolder: Send + Sync + 'static {
    /// The certificate and the authorities for a handshake that begins now.
    fn tls(&self) -> Arc<MemberTls>;
    /// Accepts the keys that a member offers, or says why not.
    async fn take_offer(&self, offer: &[u8]) -> Result<(), String>;
}

/// The keys of a founder that waits for its members.
#[async_trait]
impl KeyHolder for Arc<MemberTls> {
    fn tls(&self) -> Arc<MemberTls> {
        self.clone()
    }

    async fn take_offer(&self, _: &[u8]) -> Result<(), String> {
        Err("its cluster is not founded yet".into())
    }
}

impl PeerConnections {
    /// Offers keys to a member. The error is a sentence about that member.
    pub(crate) async fn offer_keys(&self, to: NodeId, offer: &[u8]) -> Result<(), String> {
        let offered = async {
            let peer = self.shared.peer(to).ok_or(WireError::Closed)?;
            let (mut reader, mut writer) = dial::secure(&self.shared, &peer, MemberTls::offering).await?;
            reader.expect(FrameKind::Welcome).await?;
            dial::write_in_time(&mut writer, FrameKind::Join, &[], offer).await?;
            reader.expect(FrameKind::Welcome).await
        };
        match timeout(ANSWER_WITHIN, offered).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(WireError::Refused(why))) => Err(why),
            Ok(Err(error)) => Err(format!("it cannot be reached ({error})")),
            Err(_) => Err("it does not answer".into()),
        }
    }

    /// Moves all messages from this node to new connections, and loses none of them.
    pub async fn reconnect(&self) {
        let outdated = std::mem::take(&mut *self.shared.reconnect.lock());
        outdated.send_replace(());
        outdated.closed().await;
    }

    /// Ends the sessions of members and gateways whose certificates are no longer trusted.
    pub(crate) fn end_distrusted(&self) {
        let tls = self.shared.keys.tls();
        self.shared.accepted.retain(|certificate| tls.trusts(certificate));
        self.retain_gateways(|certificate| tls.trusts(&certificate.into()));
    }
}

/// Answers one offer, if the certificate is a member's.
pub(super) async fn serve(
    shared: Arc<Shared>,
    certificate: CertificateDer<'static>,
    mut reader: FrameReader,
    mut writer: FrameWriter,
) -> Result<(), WireError> {
    if !shared.names_peer(&certificate) {
        writer.refuse("only a member may offer keys").await;
        return Ok(());
    }
    dial::write_in_time(&mut writer, FrameKind::Welcome, &[], &[]).await?;
    reader.limit(OFFER_BYTES_MAX);
    let offer = reader.expect(FrameKind::Join).await?;
    // The certificate is checked again, because its authority may have been retired since the handshake.
    if shared.keys.tls().trusts(&certificate) {
        // The offer is handled in a task of its own, so that the handshake's timeout cannot interrupt it.
        tokio::spawn(async move {
            match shared.keys.take_offer(&offer.payload).await {
                Ok(()) => drop(dial::write_in_time(&mut writer, FrameKind::Welcome, &[], &[]).await),
                Err(why) => writer.refuse(&why).await,
            }
        });
    }
    Ok(())
}

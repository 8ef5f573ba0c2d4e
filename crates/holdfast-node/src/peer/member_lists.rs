//! Two nodes that cannot open a session tell each other who the members are, on a connection of its
//! own. So a node that was away learns of new members, and a removed node learns that it is none.
//! The list also shows a node whether the other has a wrong address of it.

use std::io;
use std::time::Duration;

use holdfast_core::types::ids::NodeId;
use rustls::pki_types::CertificateDer;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::dial::write_in_time;
use super::frame::FrameKind;
use super::{FrameReader, FrameWriter, Shared, WireError, handshake};
use crate::tls::{any_member_name, names_member, names_node};

const EXCHANGE_WITHIN: Duration = Duration::from_secs(5);
/// The largest member list that is accepted. It exceeds the layout of the largest cluster.
const LIST_BYTES_MAX: usize = 4 << 20;

/// Exchanges lists with whichever node of the cluster listens at this address.
pub(super) async fn exchange(shared: &Shared, address: String) -> Result<(), WireError> {
    let exchanged = async {
        let name = any_member_name(shared.config.credentials.cluster).ok_or(WireError::Closed)?;
        let stream = TcpStream::connect(address).await?;
        let mut connection = handshake::dial(stream, shared.keys.tls().comparing_members(), name).await?;
        let certificate = connection.certificate.ok_or(WireError::Closed)?;
        receive(shared, &certificate, &mut connection.reader).await?;
        send(shared, &mut connection.writer).await
    };
    timeout(EXCHANGE_WITHIN, exchanged).await.map_err(io::Error::from)?
}

/// Serves the accepting side of an exchange of member lists, which sends its list first.
pub(super) async fn serve(
    shared: &Shared,
    certificate: &CertificateDer<'_>,
    mut reader: FrameReader,
    mut writer: FrameWriter,
) -> Result<(), WireError> {
    if !names_member(certificate, shared.config.credentials.cluster) {
        writer.refuse("only a node may ask for the members").await;
        return Ok(());
    }
    send(shared, &mut writer).await?;
    receive(shared, certificate, &mut reader).await
}

async fn send(shared: &Shared, writer: &mut FrameWriter) -> Result<(), WireError> {
    let mut payload = shared.config.credentials.node.0.to_le_bytes().to_vec();
    payload.extend(shared.receiver.member_list());
    write_in_time(writer, FrameKind::Join, &[], &payload).await
}

async fn receive(shared: &Shared, certificate: &CertificateDer<'_>, reader: &mut FrameReader) -> Result<(), WireError> {
    reader.limit(LIST_BYTES_MAX);
    let frame = reader.expect(FrameKind::Join).await?;
    let (sender, list) = frame.payload.split_first_chunk().ok_or(WireError::Closed)?;
    let sender = NodeId(u64::from_le_bytes(*sender));
    if names_node(certificate, sender, shared.config.credentials.cluster) && shared.keys.tls().trusts(certificate) {
        shared.receiver.take_member_list(sender, list);
    }
    Ok(())
}

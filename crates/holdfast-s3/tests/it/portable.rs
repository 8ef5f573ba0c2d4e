//! Archives and other clusters depend on the stream of versions, so every later release must read the golden one.

use bytes::{Bytes, BytesMut};
use holdfast_s3::portable::VersionFrameReader;

#[test]
fn the_golden_stream_is_read_and_written_unchanged() {
    let golden = include_bytes!("../golden/versions-1.frames");
    let (mut reader, mut rest, mut written) = (
        VersionFrameReader::default(),
        Bytes::from_static(golden),
        BytesMut::new(),
    );
    while let Some(frame) = reader.next(&mut rest).unwrap() {
        frame.append_to(&mut written);
    }
    assert_eq!(written.freeze(), Bytes::from_static(golden));
}

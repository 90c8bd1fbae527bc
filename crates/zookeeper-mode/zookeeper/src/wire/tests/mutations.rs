//! Mutation tests of each type of response, from its frame to its decoded body.

use needs::mutation::check;

use crate::jute::{JuteReader, JuteWriter};
use crate::wire::frames::{FrameBuffer, RESPONSE_BYTES_MAX};
use crate::wire::messages::{self, CHECK, CREATE, DELETE, ERROR, SET_DATA, SessionInfo, ZkResponse};
use crate::wire::watches::Watches;
use crate::wire::{ConnectString, digest_md5, operations};

const COUNT: u64 = 5_000;

#[test]
fn mutated_responses_are_read_or_rejected() {
    let (new, stat) = (JuteWriter::default, JuteWriter(vec![1; 68]));
    let session = new().int(0).int(18_000).long(5).bytes(&[7; 16]).byte(0);
    check("connect", &session.0, COUNT, |bytes| SessionInfo::parse(bytes).is_ok());
    check_response("getData", &new().text("7").append(&stat), |jute| messages::data_and_stat(jute).is_ok());
    check_response("getChildren", &new().int(2).text("a").text("é"), |jute| {
        messages::children(jute).is_ok()
    });
    check_response("notification", &new().int(3).int(3).text("/kafka/controller"), |jute| {
        Watches::default().on_notification(jute.input()).is_ok()
    });
    let parts = [
        (CREATE, new().text("/kafka/a")),
        (SET_DATA, stat),
        (DELETE, new()),
        (CHECK, new()),
        (ERROR, new().int(-101)),
    ];
    let multi = parts.iter().fold(new(), |all, (kind, body)| all.int(*kind).byte(0).int(0).append(body));
    check_response("multi", &multi.int(-1).byte(1).int(-1), |jute| {
        operations::results(jute, &ConnectString::parse("zk/kafka").expect("an address")).is_ok()
    });
    let challenge = br#"realm="zk-sasl-md5",nonce="OA6MG9tEQGm2hh",charset=utf-8,algorithm=md5-sess"#;
    check("SASL", challenge, 1_000, |bytes| {
        digest_md5::respond(bytes, digest_md5::URI, ("a", "b"), "c").is_ok()
    });
}

fn check_response(name: &str, body: &JuteWriter, decode: fn(&mut JuteReader<&[u8]>) -> bool) {
    let frame = JuteWriter::default().bytes(&JuteWriter::default().int(1).long(9).int(0).append(body).0);
    check(name, &frame.0, COUNT, move |bytes| {
        let mut frames = FrameBuffer::default();
        frames.read_buffer().extend_from_slice(bytes);
        let Ok(Some(frame)) = frames.next(RESPONSE_BYTES_MAX) else { return false };
        let Ok(Ok(body)) = ZkResponse::parse(frame).map(ZkResponse::result) else { return false };
        decode(&mut JuteReader::new(&body[..]))
    });
}

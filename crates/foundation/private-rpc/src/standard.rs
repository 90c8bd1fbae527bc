//! The encoding that follows from an operation's declaration. Nodes accept it for every operation from version 0.5 on.
//!
//! ```text
//!   request:   number int16, the declared fields, tagged fields
//!   response:  responder (nullable), error code int16, error message, the declared response unless there is an error
//! ```
//!
//! UNSUPPORTED_VERSION without a message stands for [`OperationError::Unsupported`].

use model::ErrorCode;
use record_schemas::codec::{DecodeError, EncodeError, Form, Reader, Wire};

use crate::operations::{
    AnyRequest, AnyResponse, OperationError, OperationKind, OperationReply, OperationResult, Responder,
};

const FORM: Form = Form { version: 0, flexible: true };

/// Only a string above 32 KiB fails to encode. The result is then empty, which the receiver rejects.
pub(crate) fn encode_request(request: &AnyRequest) -> Vec<u8> {
    let mut out = (request.kind() as i16).to_be_bytes().to_vec();
    request.put(FORM, &mut out).map(|()| out).unwrap_or_default()
}

/// Returns the operation of a request, and its encoded fields.
pub(crate) fn split_request(field: &[u8]) -> OperationResult<(OperationKind, &[u8])> {
    let (number, rest) = field
        .split_first_chunk()
        .ok_or_else(|| OperationError::invalid_request("the request names no operation"))?;
    let kind = OperationKind::ALL.iter().find(|it| **it as i16 == i16::from_be_bytes(*number));
    Ok((*kind.ok_or(OperationError::Unsupported)?, rest))
}

pub(crate) fn decode_request(field: &[u8]) -> OperationResult<AnyRequest> {
    let (kind, rest) = split_request(field)?;
    let mut reader = Reader::new(rest);
    let request = AnyRequest::get(kind, FORM, &mut reader).map_err(OperationError::invalid_request)?;
    reader.finish().map_err(OperationError::invalid_request)?;
    Ok(request)
}

/// Fails as [`encode_request`] does.
pub(crate) fn encode_reply(reply: &OperationReply<AnyResponse>) -> Vec<u8> {
    let mut out = Vec::new();
    put_reply(reply, &mut out).map(|()| out).unwrap_or_default()
}

pub(crate) fn decode_reply(kind: OperationKind, field: &[u8]) -> OperationReply<AnyResponse> {
    get_reply(kind, Reader::new(field)).unwrap_or_else(|error| Err(OperationError::malformed(error)).into())
}

fn put_reply(reply: &OperationReply<AnyResponse>, out: &mut Vec<u8>) -> Result<(), EncodeError> {
    let (code, message) = match &reply.result {
        Ok(_) => (ErrorCode::None, String::new()),
        Err(OperationError::Unsupported) => (ErrorCode::UnsupportedVersion, String::new()),
        Err(error) => (error.code(), error.to_string()),
    };
    reply.responder.put(FORM, out)?;
    code.code().put(FORM, out)?;
    message.put(FORM, out)?;
    reply.result.iter().try_for_each(|response| response.put(FORM, out))
}

fn get_reply(
    kind: OperationKind,
    mut reader: Reader<'_>,
) -> Result<OperationReply<AnyResponse>, DecodeError> {
    let responder: Option<Responder> = Wire::get(FORM, &mut reader)?;
    let code = ErrorCode::from_code(Wire::get(FORM, &mut reader)?);
    let message: String = Wire::get(FORM, &mut reader)?;
    let result = match code {
        ErrorCode::None => Ok(AnyResponse::get(kind, FORM, &mut reader)?),
        ErrorCode::UnsupportedVersion if message.is_empty() => Err(OperationError::Unsupported),
        code => Err((code, message).into()),
    };
    reader.finish()?;
    Ok(OperationReply { cluster_id: String::new(), responder, result })
}

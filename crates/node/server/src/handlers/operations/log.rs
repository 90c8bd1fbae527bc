//! Serves this node's copy of the metadata log, up to the offset that it has replayed, without secrets.

use std::io;

use auth::{Operation, RequestContext, Resource};
use diagnosis::history::{LogReader, restrict_page};
use metadata::Image;
use model::{ErrorCode, TopicId};
use private_rpc::diagnosis::{MetadataListing, MetadataPage};
use private_rpc::operations::{ListMetadataLog, OperationResult, ReadMetadataLog, Rejection};
use quorum::files;

use super::{NodeCall, NodeHandler};
use crate::context::NodeContext;

impl NodeHandler for ListMetadataLog {
    async fn handle(self, call: NodeCall) -> OperationResult<MetadataListing> {
        call.blocking(move |context, _| list(context, &self)).await
    }
}

impl NodeHandler for ReadMetadataLog {
    async fn handle(self, call: NodeCall) -> OperationResult<MetadataPage> {
        call.blocking(move |context, ctx| read(context, ctx, &self)).await
    }
}

/// Lists the files. Blocks on the file system.
fn list(context: &NodeContext, request: &ListMetadataLog) -> Result<MetadataListing, Rejection> {
    let versioned = context.published.get();
    check_request(context, &versioned.image, &request.topic)?;
    let dir = files::directory(&context.config.metadata_log_dir);
    files::list(context.diagnosis.disk.as_ref(), &dir, versioned.end_offset.get()).map_err(storage_error)
}

/// Reads a page. Blocks on the file system.
fn read(
    context: &NodeContext,
    ctx: &RequestContext,
    request: &ReadMetadataLog,
) -> Result<MetadataPage, Rejection> {
    let versioned = context.published.get();
    let topic = check_request(context, &versioned.image, &request.topic)?;
    let position = u64::try_from(request.position)
        .map_err(|_| (ErrorCode::InvalidRequest, "the position is negative".to_owned()))?;
    let (disk, dir) = (context.diagnosis.disk.as_ref(), files::directory(&context.config.metadata_log_dir));
    let mut page = files::read(disk, &dir, &request.file, position, versioned.end_offset.get())
        .map_err(storage_error)?;
    let permits = |operation: Operation, resource: Resource<'_>| ctx.authorize_silently(operation, resource);
    restrict_page(&mut page, &LogReader { image: &versioned.image, topic, permits: &permits });
    Ok(page)
}

/// Returns the id of the requested topic, if the request names one.
fn check_request(context: &NodeContext, image: &Image, name: &str) -> Result<Option<TopicId>, Rejection> {
    if context.metadata.get().is_none() {
        return Err((
            ErrorCode::UnsupportedVersion,
            "the cluster's metadata is in ZooKeeper, which has no log".to_owned(),
        ));
    }
    match image.topic(name) {
        None if !name.is_empty() => Err((ErrorCode::UnknownTopicOrPartition, String::new())),
        topic => Ok(topic.map(|topic| topic.id)),
    }
}

fn storage_error(error: io::Error) -> Rejection {
    match error.kind() {
        io::ErrorKind::NotFound => (
            ErrorCode::KafkaStorageError,
            "the node has deleted a file of its metadata log meanwhile".to_owned(),
        ),
        _ => (ErrorCode::KafkaStorageError, error.to_string()),
    }
}

//! The recent log of a dedicated controller, which a broker fetches for its client.

use model::ErrorCode;
use private_rpc::diagnosis::LogQuery;
use private_rpc::operations::ReadRecentLog;

use super::start_separate;
use crate::support::{Client, run};

/// Returns the error code, and whether the response has a log.
async fn read(client: &Client, node_id: i32) -> (ErrorCode, bool) {
    let result = client.invoke(ReadRecentLog { node_id, query: LogQuery::default() }).await;
    result.map_or_else(|error| (error.code(), false), |_| (ErrorCode::None, true))
}

#[test]
fn a_broker_relays_the_log_of_a_running_controller() {
    run(async {
        let mut cluster = start_separate("", "").await;
        let client = cluster.client(2).await;
        assert_eq!(read(&client, 1).await, (ErrorCode::None, true));
        assert_eq!(read(&client, 9).await, (ErrorCode::ResourceNotFound, false));
        cluster.kill(1);
        assert_eq!(read(&client, 1).await, (ErrorCode::NetworkException, false));
        assert_eq!(read(&client, 2).await, (ErrorCode::None, true));
        cluster.kill(2);
    });
}

//! Access to `throttle_time_ms`, the delay that a response imposes on its client (KIP-219).

use crate::messages::ResponseKind;

include!("generated/throttle.rs");

#[cfg(test)]
mod tests {
    use super::field;
    use crate::messages::{DeleteGroupsResponse, ProduceResponse, SaslHandshakeResponse};

    #[test]
    fn the_field_is_found_in_responses_that_have_it() {
        assert_eq!(field(&mut ProduceResponse::default().with_throttle_time_ms(3).into()), Some(&mut 3));
        assert_eq!(field(&mut DeleteGroupsResponse::default().with_throttle_time_ms(4).into()), Some(&mut 4));
        assert_eq!(field(&mut SaslHandshakeResponse::default().into()), None);
    }
}

//! Hexadecimal encoding.

/// Encodes `bytes` as lowercase hexadecimal, two digits per byte.
pub fn hex(bytes: impl AsRef<[u8]>) -> String {
    bytes.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_byte_has_two_digits() {
        assert_eq!(super::hex([0, 9, 0xa0, 0xff]), "0009a0ff");
    }
}

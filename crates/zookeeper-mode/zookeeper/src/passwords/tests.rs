//! Passwords that Kafka 3.9.2 encrypted: `samples.txt` with each supported setting, `unsupported.txt` with another cipher.

use super::{PasswordError, decrypt, encrypt};

const SAMPLES: &str = include_str!("samples.txt");
const UNSUPPORTED: &str = include_str!("unsupported.txt");
const SECRET: &str = "secret ä𝄞";
const PASSWORD: &str = "pass:,=ß𝄞";

fn secrets(secrets: &[&str]) -> Vec<String> {
    secrets.iter().map(|secret| (*secret).to_owned()).collect()
}

#[test]
fn kafkas_samples_decrypt_with_the_current_or_old_secret() {
    assert_eq!(SAMPLES.lines().count(), 5);
    for sample in SAMPLES.lines() {
        assert_eq!(decrypt(sample, &secrets(&[SECRET])).as_deref(), Ok(PASSWORD), "{sample}");
        assert_eq!(decrypt(sample, &secrets(&["new", SECRET])).as_deref(), Ok(PASSWORD), "{sample}");
        assert_eq!(decrypt(sample, &secrets(&["new"])), Err(PasswordError::WrongSecret), "{sample}");
        assert_eq!(decrypt(sample, &[]), Err(PasswordError::NoSecret), "{sample}");
    }
}

#[test]
fn encryption_round_trips() {
    let encrypted = encrypt(PASSWORD, SECRET, &[7; 32], &["path", "name"]);
    assert_eq!(decrypt(&encrypted, &secrets(&[SECRET])).as_deref(), Ok(PASSWORD));
    assert_ne!(encrypted, encrypt(PASSWORD, SECRET, &[7; 32], &["path", "other"]));
}

#[test]
fn malformed_values_and_unsupported_ciphers_have_their_own_errors() {
    for malformed in
        ["", "plain", "keyLength:128,salt:AA==", &SAMPLES.replace("keyLength:128", "keyLength:x")]
    {
        assert_eq!(
            decrypt(malformed.lines().next().unwrap_or(""), &secrets(&[SECRET])),
            Err(PasswordError::Malformed)
        );
    }
    let other = decrypt(UNSUPPORTED.trim(), &secrets(&[SECRET]));
    assert!(matches!(other, Err(PasswordError::Algorithm(name)) if name.contains("AES/CFB")));
}

#[test]
fn mutated_passwords_are_read_or_rejected() {
    // One iteration yields the wrong key, but quickly.
    let cheap = |field| if str::starts_with(field, "iterations:") { "iterations:1" } else { field };
    for (number, sample) in SAMPLES.lines().enumerate() {
        let sample = sample.split(',').map(cheap).collect::<Vec<_>>().join(",");
        needs::mutation::check(&format!("password {number}"), sample.as_bytes(), 2_000, |bytes| {
            decrypt(&String::from_utf8_lossy(bytes), &secrets(&[SECRET])) == Err(PasswordError::WrongSecret)
        });
    }
}

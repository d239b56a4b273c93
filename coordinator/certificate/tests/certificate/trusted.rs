use super::*;
use quorate_certificate::trusted_cas;
use std::time::SystemTime;

fn subjects(file: &[u8], now: SystemTime) -> Result<String, Error> {
    let cas = trusted_cas(file, now)?.into_iter();
    Ok(Vec::from_iter(cas.map(|ca| ca.subject)).join(" "))
}

#[test]
fn cas_are_read_as_people_save_them() {
    let windows = format!("\u{feff}{}", text("root.crt").replace('\n', "\r\n"));
    let utf16 = Vec::from_iter(windows.encode_utf16().flat_map(u16::to_le_bytes));
    let chain = cat("leaf.crt int.crt root.crt");
    for (file, expected) in [
        (bytes("root.crt"), "Root"),
        (bytes("root.der"), "Root"),
        (&utf16[..], "Root"),
        (chain.as_bytes(), "Issuing Root"),
        (bytes("der.p7b"), "Issuing Root"),
        (bytes("self.crt"), "app"),
    ] {
        assert_eq!(subjects(file, SystemTime::now()).unwrap(), expected);
    }
    let later = SystemTime::now() + 30 * DAY;
    assert_eq!(
        subjects(cat("old.crt root.crt").as_bytes(), later).unwrap(),
        "Root"
    );
}

#[test]
fn keys_and_other_files_are_refused() {
    let (with_key, with_encrypted_key) = (cat("root.crt root.key"), cat("root.crt aes128.key"));
    for (file, part) in [
        (with_key.as_bytes(), "private key"),
        (with_encrypted_key.as_bytes(), "private key"),
        (bytes("pkcs8.der"), "private key"),
        (bytes("empty.pfx"), "private key"),
        (bytes("modern.pfx"), "private key"),
        (bytes("leaf.crt"), "a server's certificate"),
        (bytes("old.crt"), "expired on"),
        (&bytes("root.crt")[..200], "cut short"),
        (b"<html>", "no certificate"),
    ] {
        let later = SystemTime::now() + 30 * DAY;
        assert_says(&subjects(file, later).unwrap_err(), part);
    }
}

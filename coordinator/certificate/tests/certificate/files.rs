//! The formats that `to_pem` reads.

use quorate_certificate::{assemble, to_pem};

use crate::{HOST, assert_says, bytes, cat, text};

#[test]
fn certificates_come_out_as_openssl_writes_them() {
    let all = cat("leaf.crt chain.pem");
    let utf16 = |unit: fn(u16) -> [u8; 2]| {
        format!("\u{feff}{all}")
            .encode_utf16()
            .flat_map(unit)
            .collect::<Vec<_>>()
    };
    let whole: [Vec<u8>; 10] = [
        format!("\u{feff}{}", all.replace('\n', "\r\n")).into(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        all.replace('\n', "\n \t").into(),
        all.replace('\n', " ").into(),
        all.replace("-\n-", "--").into(),
        format!(
            "0 s:CN = app\n{}",
            cat("leaf.csr leaf.crt chain.pem leaf.crt")
        )
        .into(),
        bytes("pem.p7b").into(),
        bytes("der.p7b").into(),
        text("pem.p7b").replace("PKCS7", "CERTIFICATE").into(),
    ];
    for (index, file) in whole.iter().enumerate() {
        assert_eq!(to_pem(file, None).as_ref(), Ok(&all), "case {index}");
    }
    let bare: String = text("leaf.crt")
        .lines()
        .filter(|it| !it.starts_with('-'))
        .collect();
    for file in [bytes("leaf.der"), bytes("trusted.pem"), bare.as_bytes()] {
        assert_eq!(to_pem(file, None).unwrap(), text("leaf.crt"));
    }
    assert_eq!(to_pem(bytes("pkcs1.der"), None).unwrap(), text("rsa.key"));
}

#[test]
fn every_form_of_a_key_gives_the_same_certificate() {
    let rest = cat("leaf.crt chain.pem");
    let expected = assemble(&[&rest, text("leaf.key")], HOST).unwrap();
    let check = |name: &str, password| {
        let pem = to_pem(bytes(name), password).unwrap_or_else(|e| panic!("{name}: {e}"));
        assert_eq!(to_pem(pem.as_bytes(), None).as_ref(), Ok(&pem));
        let rest = if name.ends_with(".pfx") { "" } else { &rest };
        assert_eq!(
            assemble(&[&pem, rest], HOST).as_ref(),
            Ok(&expected),
            "{name}"
        );
    };
    for name in "leaf.key sec1.der pkcs8.der no-public.key empty.pfx empty-legacy.pfx".split(' ') {
        check(name, None);
        check(name, Some("unneeded"));
    }
    check("umlaut.pfx", Some("sésame"));
    let locked = "aes128.key aes192.key aes256.key des3.key aes.p8 der.p8 des3.p8 sha1.p8 legacy.p8 modern.pfx legacy.pfx bags.pem";
    for name in locked.split(' ') {
        check(name, Some("sesame"));
        assert_says(&to_pem(bytes(name), None).unwrap_err(), "none was given");
        assert_says(
            &to_pem(bytes(name), Some("sesame2")).unwrap_err(),
            "does not open",
        );
    }
}

#[test]
fn unusable_files_are_explained() {
    let huge = vec![b' '; (1 << 20) + 1];
    let many = text("aes.p8").repeat(5);
    let headless = cat("leaf.crt int.crt").split_off(3);
    for (file, part) in [
        (b"".as_slice(), "no certificate"),
        (b"<html>", "no certificate"),
        (bytes("leaf.csr"), "request"),
        (bytes("csr.der"), "request"),
        (&bytes("leaf.crt")[..200], "cut short"),
        (&bytes("modern.pfx")[..200], "cut short"),
        (headless.as_bytes(), "cut short"),
        (bytes("slow.p8"), "too much work"),
        (many.as_bytes(), "encrypted parts"),
        (&huge, "1 MiB"),
    ] {
        assert_says(&to_pem(file, Some("sesame")).unwrap_err(), part);
    }
}

#[test]
fn a_changed_byte_never_panics() {
    for name in ["leaf.der", "der.p7b", "sec1.der", "aes128.key"] {
        for index in (0..bytes(name).len()).step_by(5) {
            let mut file = bytes(name).to_vec();
            file[index] ^= 1 << (index % 8);
            if let Ok(pem) = to_pem(&file, Some("sesame")) {
                let _ = assemble(&[&pem, text("leaf.key")], HOST);
            }
        }
    }
}

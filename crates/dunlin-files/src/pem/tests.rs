//! Tests PEM text that has been pasted, truncated or converted.

use rustls_pki_types::CertificateDer;

use super::*;

const BODY: &str = "AAECAwQFBgcICQ==";

fn pem(label: &str, line_end: &str) -> String {
    [
        "-----BEGIN ",
        label,
        "-----",
        line_end,
        "AAECAwQF",
        line_end,
        "BgcICQ==",
        line_end,
        "-----END ",
        label,
        "-----",
    ]
    .concat()
}

fn certificates(text: &str) -> Result<usize, String> {
    let found = objects::<CertificateDer<'_>>(text, "a certificate");
    found.map(|found| found.len()).map_err(|reason| reason.to_string())
}

#[test]
fn line_ends_and_text_between_sections_make_no_difference() {
    for line_end in ["\n", "\r\n", "\r", " ", "\n\n", " \n\t"] {
        let one = pem("CERTIFICATE", line_end);
        // `cat` produces this from files with no trailing newline.
        let text = format!("subject: someone\n{one}{one}\n# -----BEGIN CERTIFICATE-----\n# old\n{one}");
        assert_eq!(certificates(&text), Ok(3), "{line_end:?}");
        let sections = sections(&text).unwrap();
        assert!(sections.iter().all(|section| section.body == BODY));
    }
}

#[test]
fn each_way_to_spoil_a_file_has_its_own_words() {
    let certificate = pem("CERTIFICATE", "\n");
    let cut = certificate.replace("-----END CERTIFICATE-----", "");
    let rows = [
        ("", "the file is empty"),
        (" \n", "the file is empty"),
        ("MIIB", "expected a certificate in PEM, found no PEM section"),
        ("LS0tLS1CRUdJTiBDRVJUSUZJQ0FURS0tLS0tCg==", "base64-encoded PEM"),
        (&*pem("CERTIFICATE", "\\n"), "line 1 contains a literal \\n"),
        (&*pem("PRIVATE KEY", "\n"), "found a private key"),
        (&*pem("CERTIFICATE REQUEST", "\n"), "found a certificate request"),
        (&*format!("{certificate}\n{cut}"), "begins on line 5 has no matching END line"),
        (&*format!("{cut}{certificate}"), "begins on line 1 has no matching END line"),
        (&*certificate.replace("AAEC", "AA!C"), "begins on line 1 is not valid base64"),
    ];
    for (text, words) in rows {
        let message = certificates(text).unwrap_err();
        assert!(message.contains(words), "{text}: {message}");
    }
}

//! Which files state which secret.

use super::*;

const VARIABLE: &str = "JWT_SECRET";

fn read(text: &str) -> Result<String, SecretFault> {
    secret_in(text, VARIABLE)
}

#[test]
fn a_file_without_an_assignment_is_the_secret() {
    for secret in
        ["a#b+c/d", "aKeYbc==", "aB_c-d=", "aB_cd=", "MZXW6===", "two words", "$2a$10$abc", "base64:YQ=="]
    {
        for form in ["{}", " {} \r\n\r\n", "# production\r{}\r", "\"{}\"\n", "'{}'"] {
            assert_eq!(read(&form.replace("{}", secret)).as_deref(), Ok(secret), "{form} with {secret}");
        }
    }
    assert_eq!(secrets_in("one\n\ntwo\n", VARIABLE).unwrap(), ["one", "two"]);
    assert_eq!(read("one\ntwo"), Err(SecretFault::Several { variable: VARIABLE }));
    assert_eq!(read("# none yet\n"), Err(SecretFault::Empty));
}

/// Each value is the one that Node's `util.parseEnv` returns.
#[test]
fn an_env_file_has_the_value_that_node_reads() {
    for (text, secret) in [
        ("JWT_SECRET=abc", "abc"),
        ("export JWT_SECRET = abc= # production\r\n", "abc="),
        ("JWT_SECRET=\"a#b\" #note", "a#b"),
        ("JWT_SECRET='a #b' # it's new", "a #b"),
        ("JWT_SECRET='a\"b`'", "a\"b`"),
        ("JWT_SECRET=a$b", "a$b"),
        ("JWT_SECRET=old\nJWT_SECRET=abc\n# JWT_SECRET=next", "abc"),
        ("APP_TITLE=The best little shop\nEMPTY=\nJWT_REFRESH_SECRET=other\nJWT_SECRET=abc", "abc"),
        ("KEY=\"-----BEGIN PRIVATE KEY-----\nYQ==\n-----END PRIVATE KEY-----\"\nJWT_SECRET=abc", "abc"),
        ("JWT_SECRET=", ""),
        ("JWT_SECRET= # generate one with: openssl rand -hex 32", ""),
    ] {
        assert_eq!(read(text).as_deref(), Ok(secret), "{text}");
    }
}

#[test]
fn no_word_in_a_name_changes_which_form_a_file_has() {
    for name in ["TITLE", "API_KEY", "DATABASE_URL", "url", "host"] {
        let text = format!("# Shop\nexport {name}=abc");
        assert_eq!(EnvFile::parse(&text).unwrap().names().collect::<Vec<_>>(), [name]);
    }
    for text in ["", "# KEY=abc", "aKEYb==", "postgres://db/app?sslmode=require"] {
        assert!(EnvFile::parse(text).is_none(), "{text}");
    }
}

#[test]
fn a_space_after_an_empty_value_hides_no_line() {
    assert_eq!(read("EMPTY= \nJWT_SECRET=abc").as_deref(), Ok("abc"));
}

#[test]
fn no_other_variable_is_the_secret() {
    for text in [
        "APP_TITLE=The best little shop in the whole world",
        "SESSION_SECRET=abc",
        "jwt_secret=abc",
        "app.title=shop",
        "THE_NAME_OF_AN_EMPTY_VARIABLE_IN_A_TEMPLATE=",
        "PORT=80\n# JWT_SECRET=abc",
        "PORT=80\nabc",
    ] {
        assert_eq!(read(text), Err(SecretFault::Unset { variable: VARIABLE }), "{text}");
    }
}

#[test]
fn a_line_with_two_readings_is_rejected_with_its_number() {
    for line in [
        "JWT_SECRET=abc#def",
        "JWT_SECRET=#abc",
        // Releases 0.1.x took the quotes of these two for part of the key.
        "JWT_SECRET=`abc`",
        "JWT_SECRET=\"abc\"#note",
        "JWT_SECRET=\"abc\"def",
        "JWT_SECRET=\"a\\\"b\"",
        "JWT_SECRET=\"a\\nb\"",
        "JWT_SECRET=\"abc",
        "JWT_SECRET=\"abc\ndef\"",
        "JWT_SECRET=' abc '",
        "JWT_SECRET: abc",
        "app-title=The best little shop",
        "abc # production",
        "\"JWT_SECRET=abc\"",
        "\"a\" or \"b\"",
        "a\0b\0c\0",
    ] {
        let expected = SecretFault::Ambiguous { line: 3, variable: VARIABLE };
        assert_eq!(read(&format!("# Logins\r\n\r\n{line}")), Err(expected), "{line}");
    }
    let within_a_value = read("NOTE=\"\nJWT_SECRET=abc\n\"");
    assert_eq!(within_a_value, Err(SecretFault::Ambiguous { line: 2, variable: VARIABLE }));
}

#[test]
fn a_reference_is_rejected_in_both_forms() {
    for reference in [
        "op://Production/my-web-app/jwt/credential",
        "encrypted:BDqDBibm4wsYqMpCjTQ6BsDHmMadg9K3dAt+Z9HPMfLEIRVz50hmLXPXRuDBXaJi/LwWVEVUNiq0HISrslzQPaoyS8L",
        "vault:secret/data/shop#jwt",
        "ref+awssecrets://shop/jwt",
        "https://shop.vault.azure.net/secrets/jwt",
        "arn:aws:secretsmanager:eu-west-1:123456789012:secret:jwt",
        "projects/shop/secrets/jwt/versions/latest",
        "ENC[AES256_GCM,data:YQ==,type:str]",
        "${SHOP_JWT_SECRET}",
        "prefix-${SECRET:-default}",
        "${{ secrets.JWT }}",
        "$SHOP_JWT_SECRET",
        "$(cat /run/secrets/jwt)",
        "{{ vault_jwt_secret }}",
        "<your secret of at least 32 characters>",
    ] {
        for form in ["{}\n", "\"{}\"", "JWT_SECRET=\"{}\"", "PORT=80\nJWT_SECRET={}"] {
            assert_eq!(
                read(&form.replace("{}", reference)),
                Err(SecretFault::Reference),
                "{form}: {reference}"
            );
        }
    }
}

#[test]
fn generated_secrets_are_read_whole() {
    const ALPHANUMERIC: &str = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    let mut random = fastrand::Rng::with_seed(1);
    for signs in ["+/", "-_"].repeat(5_000) {
        let alphabet: Vec<char> = ALPHANUMERIC.chars().chain(signs.chars()).collect();
        let secret: String = (0..43).filter_map(|_| random.choice(&alphabet)).chain(&['=']).collect();
        assert_eq!(read(&secret).as_ref(), Ok(&secret));
        assert_eq!(read(&format!("JWT_SECRET={secret}\n")), Ok(secret));
    }
}

#[test]
fn any_text_is_rejected_or_yields_a_part_of_itself() {
    let parts = ["JWT_SECRET", "=", "=", "export ", "\"", "'", "`", "#", " ", "\n", "\r", "\\n", "é", "a"];
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..20_000 {
        let text: String = (0..random.usize(..10)).filter_map(|_| random.choice(parts)).collect();
        assert!(read(&text).ok().is_none_or(|secret| text.contains(&secret)), "{text:?}");
    }
}

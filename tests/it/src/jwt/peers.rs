//! Compares the verdicts on tokens with those of other implementations.

use std::collections::BTreeMap;

use dunlin_jwt::JwtAuth;
use jsonwebtoken::{DecodingKey, Validation};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Signer, app, claims, connect, in_secs};

/// A public key, and the tokens that Node's `crypto` has signed for it, by algorithm.
#[derive(Deserialize)]
struct Signed {
    name: String,
    key: String,
    tokens: BTreeMap<String, String>,
}

#[tokio::test]
async fn each_algorithm_and_form_of_key_accepts_only_its_own_signature() {
    let all: Vec<Signed> = serde_json::from_str(include_str!("testdata/signed-by-openssl.json")).unwrap();
    let file = tempfile::NamedTempFile::new().unwrap();

    for Signed { name, key, tokens } in all {
        std::fs::write(&file, key).unwrap();
        for (algorithm, token) in tokens {
            let jwt = JwtAuth::builder(file.path()).algorithms([algorithm.parse().unwrap()]);
            let app = app(&jwt.build().unwrap());
            assert_eq!(
                connect(&app, json!({ "token": token })).await,
                Ok("ann".to_owned()),
                "{name}, {algorithm}"
            );

            let (message, signature) = token.rsplit_once('.').unwrap();
            let other = if signature.starts_with('A') { 'B' } else { 'A' };
            for wrong in [format!("{other}{}", &signature[1..]).as_str(), &signature[4..], ""] {
                let rejected = connect(&app, json!({ "token": format!("{message}.{wrong}") })).await;
                assert_eq!(rejected, Err((401, "the token is invalid".to_owned())), "{name}, {algorithm}");
            }
        }
    }
}

#[tokio::test]
async fn registered_claims_are_accepted_exactly_if_jsonwebtoken_accepts_them() {
    let signer = Signer::ed("k1");
    let folder = tempfile::tempdir().unwrap();
    signer.publish(folder.path());
    let key = DecodingKey::from_ed_pem(signer.public_pem.as_bytes()).unwrap();
    let times =
        [json!(in_secs(600)), json!(in_secs(-600)), json!(in_secs(600) as f64 + 0.5), json!(-1), json!(1e30)];
    let others = json!([null, true, "", "login", "game", [], ["x", "login"], ["x", "game"], ["game", 1], {}]);

    for is_strict in [false, true] {
        let mut jwt = JwtAuth::builder(folder.path());
        let mut validation = Validation { validate_nbf: true, ..Validation::new(signer.algorithm) };
        if is_strict {
            jwt = jwt.issuer("login").audience("game");
            validation.set_issuer(&["login"]);
            validation.set_audience(&["game"]);
            validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        }
        let app = app(&jwt.build().unwrap());

        for claim in ["exp", "nbf", "iss", "aud"] {
            for value in times.iter().chain(others.as_array().unwrap()) {
                let mut claims = claims();
                if !is_strict {
                    claims.as_object_mut().unwrap().remove("aud");
                }
                claims[claim] = value.clone();

                let token = signer.sign(&claims);
                let expected = jsonwebtoken::decode::<Value>(&token, &key, &validation).is_ok();
                assert_eq!(connect(&app, json!({ "token": token })).await.is_ok(), expected, "{claims}");
            }
        }
    }
}

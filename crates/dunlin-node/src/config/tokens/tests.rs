//! The manual's settings for login providers, with tokens shaped like theirs. Placeholders stay as they are.

use std::path::Path;

use dunlin::{App, ClientConfig, Uid};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use rcgen::KeyPair;
use serde_json::{Value, json};

use super::{JwtSection, apply};

/// Returns a provider's algorithm, its claims for the user `ann`, and the claim that names the application.
fn shape_of(provider: &str) -> (Algorithm, Value, &'static str) {
    let supabase = json!({
        "iss": "https://PROJECT.supabase.co/auth/v1", "sub": "ann", "aud": "authenticated",
        "role": "authenticated", "aal": "aal1", "is_anonymous": false,
    });
    let (claims, application) = match provider {
        "Auth0, access token" => (
            json!({
                "iss": "https://DOMAIN/", "sub": "ann", "azp": "CLIENT_ID", "scope": "openid profile",
                "aud": ["API_IDENTIFIER", "https://DOMAIN/userinfo"],
            }),
            "aud",
        ),
        "Amazon Cognito, access token" => (
            json!({
                "iss": "https://cognito-idp.REGION.amazonaws.com/POOL", "sub": "ann",
                "client_id": "CLIENT_ID", "token_use": "access", "version": 2,
            }),
            "client_id",
        ),
        "Clerk, session token" => (
            json!({
                "iss": "https://FRONTEND_API", "sub": "ann", "azp": "https://game.example", "nbf": 1,
                "sid": "sess_1", "v": 2,
            }),
            "azp",
        ),
        "Firebase, ID token" => (
            json!({
                "iss": "https://securetoken.google.com/PROJECT", "sub": "ann", "aud": "PROJECT",
                "user_id": "ann", "firebase": { "sign_in_provider": "password" },
            }),
            "aud",
        ),
        "Keycloak, access token" => (
            json!({
                "iss": "https://HOST/realms/REALM", "sub": "ann", "aud": "account", "azp": "CLIENT_ID",
                "typ": "Bearer", "resource_access": { "account": { "roles": ["view-profile"] } },
            }),
            "azp",
        ),
        "Microsoft Entra, access token v1.0 (default)" => (
            json!({
                "iss": "https://sts.windows.net/TENANT_ID/", "sub": "pairwise", "oid": "ann",
                "aud": "api://API_CLIENT_ID", "appid": "CLIENT_ID", "tid": "TENANT_ID", "ver": "1.0",
            }),
            "aud",
        ),
        "Microsoft Entra, access token v2.0" => (
            json!({
                "iss": "https://login.microsoftonline.com/TENANT_ID/v2.0", "sub": "pairwise", "oid": "ann",
                "aud": "API_CLIENT_ID", "azp": "CLIENT_ID", "tid": "TENANT_ID", "nbf": 1, "ver": "2.0",
            }),
            "aud",
        ),
        "Supabase" => return (Algorithm::ES256, supabase, "aud"),
        "Supabase with the legacy secret" => return (Algorithm::HS256, supabase, "aud"),
        _ => panic!("add a token for {provider}"),
    };
    (Algorithm::RS256, claims, application)
}

/// Writes the key that verifies tokens, and returns the one that signs them.
fn write_key(algorithm: Algorithm, path: &Path) -> EncodingKey {
    let (public, private) = match algorithm {
        Algorithm::HS256 => ("s".repeat(40), EncodingKey::from_secret(&[b's'; 40]).unwrap()),
        Algorithm::ES256 => {
            let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            (pair.public_key_pem(), EncodingKey::from_ec_pem(pair.serialize_pem().as_bytes()).unwrap())
        }
        _ => {
            let public = include_str!("../../../../../tests/it/src/jwt/testdata/rsa-public.pem");
            let private = include_bytes!("../../../../../tests/it/src/jwt/testdata/rsa-test-only.pem");
            (public.to_owned(), EncodingKey::from_rsa_pem(private).unwrap())
        }
    };
    std::fs::write(path, public).unwrap();
    private
}

#[tokio::test(start_paused = true)]
async fn each_providers_row_admits_its_tokens_but_not_those_of_another_application() {
    let (_, table) = include_str!("../../../../../docs/users.md").split_once("| provider, token |").unwrap();
    for row in table.lines().skip(2).take_while(|row| row.starts_with('|')) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let (algorithm, mut claims, application) = shape_of(cells[1]);
        claims["iat"] = json!(1);
        claims["exp"] = json!(u32::MAX);
        let settings: Vec<&str> = cells[4].split('`').skip(1).step_by(2).collect();
        let mut section: JwtSection = toml::from_str(&settings.join("\n")).unwrap();
        let dir = tempfile::tempdir().unwrap();
        section.issuers = vec![cells[2].replace('`', "")];
        section.keys = dir.path().join("key");
        let key = write_key(algorithm, &section.keys);
        let app = App::for_tests().route("Who.am_i", |Uid(uid): Uid| async move { Ok(uid.to_string()) });
        let app = apply(app, &section).unwrap();

        let mut cases = vec![(claims.clone(), Some("ann"))];
        let mut vary = |name: &str, value: Value, expected: Option<&'static str>| {
            let mut claims = claims.clone();
            claims[name] = value;
            cases.push((claims, expected));
        };
        vary("iss", json!("https://other.example"), None);
        vary(application, json!("other"), None);
        if row.contains("audience mapper") {
            vary("aud", json!("CLIENT_ID"), Some("ann"));
            vary("aud", json!(["CLIENT_ID", "account"]), Some("ann"));
        }
        let mut header = Header { kid: Some("key".to_owned()), ..Header::new(algorithm) };
        // Clerk's header has a custom field that isn't a string.
        header.extras.insert("oiat", 1);
        for (claims, expected) in cases {
            let user = json!({ "token": jsonwebtoken::encode(&header, &claims, &key).unwrap() });
            let uid = match app.connect_with(ClientConfig { user, ..ClientConfig::default() }).await {
                Ok(client) => Ok(client.request::<String>("Who.am_i", ()).await.unwrap()),
                Err(error) => Err(error),
            };
            assert_eq!(uid.as_deref().ok(), expected, "{claims}: {uid:?}");
        }
    }
}

//! URLs as hosting providers, web frameworks and users of `psql` write them.

use dunlin_files::chain;

use super::*;
use crate::url::password_in;

fn parse_with(url: &str, variables: &[(&str, &str)]) -> Result<Settings, UrlError> {
    let environment = |name: &str| Some(variables.iter().find(|(known, _)| *known == name)?.1.to_owned());
    Settings::parse(url, &environment)
}

fn parse(url: &str) -> Settings {
    parse_with(url, &[]).unwrap_or_else(|error| panic!("{url}: {error}"))
}

fn place(settings: &Settings) -> String {
    let servers: Vec<_> = settings.servers.iter().map(Server::to_string).collect();
    format!("{}/{}", servers.join(","), settings.database())
}

#[test]
fn urls_of_providers_and_frameworks_are_accepted() {
    use {Check::*, SslMode::*};
    for (url, expected, mode, check) in [
        ("postgres://u:p@db/app\r\n", "db:5432/app", Prefer, Nothing),
        ("DATABASE_URL=\"postgres://u:p@db/app?sslmode=require\"\n", "db:5432/app", Require, Nothing),
        ("# production\r\nDATABASE_URL=postgres://u:p@db/app\r\n # old\n", "db:5432/app", Prefer, Nothing),
        ("postgres://u:p@db/app # ask ops@example.com", "db:5432/app", Prefer, Nothing),
        ("DATABASE_URL=\"postgres://u:p@db/app?sslmode=require\"\t# live", "db:5432/app", Require, Nothing),
        ("PGHOST=${HOST}\nDATABASE_URL='postgres://u:p@db/app' #a", "db:5432/app", Prefer, Nothing),
        ("DATABASE_URL=\"postgres://u:p@db/app\"\nSECRET=a", "db:5432/app", Prefer, Nothing),
        (
            "A_URL=redis://a\r\n\r\nexport DATABASE_URL='postgres://u:p@db/app' # b",
            "db:5432/app",
            Prefer,
            Nothing,
        ),
        ("DATABASE_URL=postgres://old/a\nDATABASE_URL=postgres://u:p@db/app", "db:5432/app", Prefer, Nothing),
        ("PGSSLMODE=require # TLS\nDATABASE_URL=postgres://u:p@db/app", "db:5432/app", Require, Nothing),
        ("postgresql://u:p@db/app?sslmode=require&channel_binding=require", "db:5432/app", Require, Nothing),
        ("postgres://u.ref:p@db:6543/app?pgbouncer=true&supa=base-pooler.x&", "db:6543/app", Prefer, Nothing),
        ("postgresql+psycopg://u:p@[::1]/app?sslmode=disable", "[::1]:5432/app", Disable, Nothing),
        ("postgres://db/app?user=u@server&password=p&ssl=true", "db:5432/app", Require, Name),
        ("postgres://u:p@db/app?sslmode=require&sslrootcert=ca.pem", "db:5432/app", Require, Authority),
        ("postgres://u:p@db/app?sslrootcert=system", "db:5432/app", Require, Name),
        ("postgres://u:p@db/app?sslmode=verify-ca", "db:5432/app", Require, Name),
        ("postgres://u:p@/app?host=/run/postgresql", "/run/postgresql:5432/app", Prefer, Nothing),
        ("postgres://u:p@%2Frun%2Fpostgresql/app", "/run/postgresql:5432/app", Prefer, Nothing),
        ("postgres://u:p@a:1,[::1]:2,c/app", "a:1,[::1]:2,c:5432/app", Prefer, Nothing),
        ("postgres://u:p@/app?host=a,b&port=1,2", "a:1,b:2/app", Prefer, Nothing),
        ("postgres://u:p@a,b/app?port=7", "a:7,b:7/app", Prefer, Nothing),
        ("postgres://u:p@db:7/app?port=7&target_session_attrs=primary", "db:7/app", Prefer, Nothing),
        ("postgres://u:p@db/app?sslaccept=strict", "db:5432/app", Require, Name),
        (
            "postgres://u:p@db/app?sslaccept=accept_invalid_certs&requiressl=1",
            "db:5432/app",
            Require,
            Nothing,
        ),
        (
            "postgres://u:p@db/app?ssl_min_protocol_version=TLSv1.3&gssencmode=disable",
            "db:5432/app",
            Prefer,
            Nothing,
        ),
        (
            "host=db dbname = 'my \\'app' user=u password=p sslmode=require",
            "db:5432/my 'app",
            Require,
            Nothing,
        ),
        ("hostaddr=10.0.0.1 user=u password='p'", "10.0.0.1:5432/u", Prefer, Nothing),
    ] {
        let settings = parse(url);
        let found = (&*place(&settings), settings.login.get_ssl_mode(), settings.tls.check);
        assert_eq!(found, (expected, mode, check), "{url}");
        assert_eq!(settings.login.get_password(), Some(&b"p"[..]), "{url}");
    }
}

#[test]
fn a_password_may_have_special_characters_and_is_never_shown() {
    for password in ["hunter2@x", "x@hunter2", "x/hunter2?y", "x?hunter2=y", "x:hunter2#y", "x #hunter2"] {
        let settings = parse(&format!("postgres://u:{password}@db/app?sslmode=require"));
        assert_eq!(
            (settings.login.get_password(), &*place(&settings)),
            (Some(password.as_bytes()), "db:5432/app")
        );
    }
    for url in [
        "",
        "hunter2",
        "password=hunter2",
        "host=db password='hunter2",
        "mysql://u:hunter2@db/app?a=b",
        "postgres://u:hunter2/app",
        "postgres://u:hunter2@/app",
        "postgres://u:hunter2@/app?host=a,b,c&port=1,2",
        "postgres://u:hunter2@db/app?sslmode=hunter2",
        "postgres://u:hunter2@db/app?keepalives=hunter2",
        "postgres://u:hunter2@db/app?sslmod=require",
        "postgres://u:hunter2@db/app?sslMode=require",
        "postgres://u:hunter2@db/app?slmode=require",
        "postgres://u@db/app&password=hunter2",
        "postgres://u@db/app;Password=hunter2",
        "host=db dbname= password=hunter2",
        "host=db user= password=hunter2",
    ] {
        let Err(error) = parse_with(url, &[]) else { panic!("{url} is accepted") };
        assert!(!format!("{} {error:?}", chain(&error)).contains("hunter2"), "{error:?}");
    }
}

#[test]
fn an_error_names_the_mistake() {
    for (url, mistake) in [
        (" \n", "it is empty"),
        ("host='db", "a quote is not closed"),
        ("postgres://db/app?connect_timeout=2s", "invalid value for `connect_timeout`"),
    ] {
        let Err(error) = parse_with(url, &[]) else { panic!("{url} is accepted") };
        assert_eq!(error.to_string(), format!("invalid database URL: {mistake}"));
    }
}

#[test]
fn a_file_that_does_not_clearly_state_the_url_is_rejected() {
    use dunlin_files::SecretFault::{Ambiguous, Reference, Several, Unset};

    let variable = "DATABASE_URL";
    for (text, expected) in [
        ("REDIS_URL=redis://db\nSECRET=a", Unset { variable }),
        ("export TEST_DATABASE_URL=postgres://u:p@db/app", Unset { variable }),
        ("database_url=postgres://u:p@db/app", Unset { variable }),
        ("postgres://u:p@a/app\npostgres://u:p@b/app", Several { variable }),
        ("DATABASE_URL=postgres://u:p#q@db/app", Ambiguous { line: 1, variable }),
        ("A=db\nDATABASE_URL=postgres://${A}/app", Reference),
        ("DATABASE_URL=postgres://db/app\nPGSSLMODE=${MODE}", Reference),
        ("DATABASE_URL=op://Production/database/url", Reference),
        ("vault:secret/data/database", Reference),
    ] {
        assert!(matches!(parse_with(text, &[]), Err(UrlError::Secret(fault)) if fault == expected), "{text}");
    }
}

#[test]
fn a_demand_for_security_is_met_or_rejected() {
    for demand in
        ["gssencmode=require", "require_auth=md5", "require_auth=!scram-sha-256", "sslcrl=a", "requirepeer=a"]
    {
        let rejected = parse_with(&format!("postgres://db/app?{demand}"), &[]);
        assert!(matches!(rejected, Err(UrlError::Unsupported(_))), "{demand}");
    }
    assert!(parse_with("postgres://db/app", &[("PGGSSENCMODE", "require")]).is_err());
    for methods in ["scram-sha-256", "md5,scram-sha-256", "!password,!none"] {
        let settings = parse(&format!("postgres://db/app?require_auth={methods}"));
        assert_eq!(settings.login.get_channel_binding(), ChannelBinding::Require, "{methods}");
    }
    assert!(parse("postgres://db/app?ssl_min_protocol_version=TLSv1.3").tls.needs_1_3);
}

#[test]
fn variables_add_the_password_and_checks_but_do_not_lead_a_url_to_another_database() {
    let variables = [
        ("PGPASSWORD", "p"),
        ("PGSSLMODE", "verify-full"),
        ("PGHOST", "other"),
        ("PGPORT", "7"),
        ("PGDATABASE", "b"),
    ];
    let settings = parse_with("postgres://u@db", &variables).unwrap();
    assert_eq!((&*place(&settings), settings.tls.check), ("db:5432/u", Check::Name));
    assert_eq!(settings.login.get_password(), Some(&b"p"[..]));
    let settings = parse_with("postgres://u:q@?sslmode=disable", &variables).unwrap();
    assert_eq!((&*place(&settings), settings.tls.check), ("other:7/b", Check::Nothing));
    assert_eq!(settings.login.get_password(), Some(&b"q"[..]));
}

#[test]
fn a_variable_does_not_weaken_the_demand_of_a_url_for_tls() {
    for (demand, variable, check) in [
        ("requiressl=1", "disable", Check::Nothing),
        ("requiressl=1", "prefer", Check::Nothing),
        ("requiressl=1", "verify-full", Check::Name),
        ("sslaccept=strict", "disable", Check::Name),
        ("sslaccept=strict", "require", Check::Name),
        ("ssl=true", "disable", Check::Name),
        ("sslmode=require", "disable", Check::Nothing),
    ] {
        let settings =
            parse_with(&format!("postgres://db/app?{demand}"), &[("PGSSLMODE", variable)]).unwrap();
        let found = (settings.login.get_ssl_mode(), settings.tls.check);
        assert_eq!(found, (SslMode::Require, check), "{demand} with PGSSLMODE={variable}");
    }
}

#[test]
fn the_first_matching_line_of_a_password_file_counts() {
    let file = "#db:*:*:*:comment\r\nother:*:*:*:a\r\ndb:5432:app\r\ndb:*:app:u:p\\:\\\\q\r\n*:*:*:*:last";
    assert_eq!(password_in(file, ["db", "5432", "app", "u"]).as_deref(), Some("p:\\q"));
    assert_eq!(password_in(file, ["db", "5432", "app", "v"]).as_deref(), Some("last"));
    assert_eq!(password_in("db:*:*:*:p", ["other", "5432", "app", "u"]), None);
}

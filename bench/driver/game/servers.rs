//! The servers of the area `game`. Each has its defaults, except for what is set here.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;

use super::Setting;
use crate::bench::channels::{KEY, write_keys};
use crate::bench::programs::{Programs, Server};
use crate::bench::sides::Side;
use crate::bench::{bun, centrifugo, nodes};
use crate::lab::{free_addrs, install_npm, output, root};

/// Builds or installs a side.
pub(super) fn prepare(programs: &Programs, side: Side) -> Result<()> {
    match side {
        Side::Bun => bun::install(programs),
        Side::Centrifugo => centrifugo::build(programs),
        Side::OnNode => install_rooms(),
        Side::Colyseus => {
            install_rooms()?;
            install_npm(&programs.peer_dir("colyseus-server"))
        }
        Side::ColyseusBun => {
            prepare(programs, Side::Colyseus)?;
            bun::install(programs)
        }
        Side::SocketIo => install_npm(&programs.peer_dir("socket-io")),
        _ => Ok(()),
    }
}

/// Installs the packages that the rooms of dunlin and Colyseus import.
pub(super) fn install_rooms() -> Result<()> {
    install_npm(&root()?.join("bench/arena"))
}

/// The runtime and transport of a peer that has a choice of them.
pub(super) fn describe(programs: &Programs, side: Side) -> Result<Option<String>> {
    let (name, transport) = match side {
        Side::Colyseus | Side::SocketIo => ("Node", "the package ws"),
        Side::ColyseusBun => ("Bun", "its native sockets in place of ws"),
        _ => return Ok(None),
    };

    let mut command = Command::new(runtime(programs, side));
    command.arg("--version");
    let version = output(command, Duration::from_secs(20))?;
    Ok(Some(format!("on {name} {}, with {transport}", version.trim())))
}

/// The program that runs a peer of [`node_package`].
fn runtime(programs: &Programs, side: Side) -> PathBuf {
    if side == Side::ColyseusBun { bun::binary(programs) } else { "node".into() }
}

/// Name of the side's protocol in the arguments of the load.
pub(super) fn transport(side: Side) -> &'static str {
    if matches!(side, Side::Ours | Side::Bun) { "ws" } else { side.name() }
}

/// The directory of a peer that is written for Node. These peers have one port.
fn node_package(side: Side) -> Option<&'static str> {
    match side {
        Side::SocketIo => Some("socket-io"),
        Side::Colyseus | Side::ColyseusBun => Some("colyseus-server"),
        _ => None,
    }
}

/// What the server of one run uses.
#[derive(Debug)]
pub(super) struct Setup<'a> {
    programs: &'a Programs,
    side: Side,
    pub(super) clients: SocketAddr,
    pub(super) api: SocketAddr,
    admin: SocketAddr,
    /// Files of the certificate and its key.
    pub(super) tls: Option<[PathBuf; 2]>,
    application: Option<Server>,
    has_no_reserve: bool,
}

impl<'a> Setup<'a> {
    pub(super) fn new(programs: &'a Programs, setting: Setting, side: Side) -> Result<Self> {
        let mut command = programs.command(programs.binary("edge"));
        command.arg("application");
        let application =
            if setting.has_application { Some(programs.start(command, "application")?) } else { None };
        let tls = if setting.has_tls { Some(programs.make_certificate()?) } else { None };

        let [clients, api, admin] = free_addrs()?;
        let api = if node_package(side).is_some() { clients } else { api };
        Ok(Self {
            programs,
            side,
            clients,
            api,
            admin,
            tls,
            application,
            has_no_reserve: setting.has_no_reserve,
        })
    }

    /// Starts the server, and waits for its API, which it opens last. `name` is that of its log.
    pub(super) fn start(&self, name: &str) -> Result<Server> {
        self.programs.start_at(self.command()?, name, self.api)
    }

    pub(super) fn command(&self) -> Result<Command> {
        Ok(match (self.side, node_package(self.side)) {
            (_, Some(package)) => {
                let mut node = self.programs.tied_command(&runtime(self.programs, self.side));
                node.arg(self.programs.peer_dir(package).join("game.mjs")).env("NODE_ENV", "production");
                self.with_options(node)
            }
            (Side::Bun, _) => self.with_options(bun::command(self.programs, "game.mjs")),
            (Side::Centrifugo, _) => self.centrifugo()?,
            _ => self.ours()?,
        })
    }

    fn ours(&self) -> Result<Command> {
        let mut settings = vec![
            format!("clients.listen={}", self.clients),
            "clients.accepts_per_second_max=none".to_owned(),
            "clients.messages_per_second_max=none".to_owned(),
            format!("admin.listen={}", self.admin),
            format!("api.listen={}", self.api),
            format!("api.keys_file={}", write_keys(self.programs)?.display()),
        ];
        if self.has_no_reserve {
            settings.push("node.rejects_when_full=false".to_owned());
        }
        if let Some([certificate, key]) = &self.tls {
            settings.push(format!("clients.tls.certificate={}", certificate.display()));
            settings.push(format!("clients.tls.key={}", key.display()));
        }
        if let Some(application) = &self.application {
            // The application does not check signatures.
            let secret = self.programs.write("game.secret", &format!("whsec_{}", "bench000".repeat(6)))?;
            settings.push(format!("http_services.Web.url=http://{}", application.addr));
            settings.push(format!("http_services.Web.secret_file={}", secret.display()));
        }

        let is_scripted = matches!(self.side, Side::Scripted | Side::OnNode);
        let server = if is_scripted { "script-server" } else { "game-server" };
        let mut command = nodes::serve(self.programs, server, &settings);
        if self.side == Side::OnNode {
            command.arg("--rooms-on").arg("node").env("NODE_ENV", "production");
        }
        Ok(command)
    }

    fn centrifugo(&self) -> Result<Command> {
        let namespace = json!({ "allow_publish_for_client": true, "allow_publish_for_anonymous": true });
        let mut config = centrifugo::config(self.clients, namespace);
        let server = &mut config["http_server"];
        server["internal_address"] = self.api.ip().to_string().into();
        server["internal_port"] = self.api.port().to_string().into();
        if let Some([certificate, key]) = &self.tls {
            server["tls"] = json!({ "enabled": true, "cert_pem": certificate, "key_pem": key });
            server["tls_external"] = true.into();
        }
        if let Some(application) = &self.application {
            let proxy = json!({ "endpoint": format!("http://{}/centrifugo", application.addr) });
            config["rpc"] = json!({ "proxy": proxy, "without_namespace": { "proxy_enabled": true } });
        }
        centrifugo::command(self.programs, &config)
    }

    /// Adds the options of a peer in JavaScript.
    fn with_options(&self, mut command: Command) -> Command {
        command.args(["--port", &self.clients.port().to_string()]);
        command.args(["--api-port", &self.api.port().to_string(), "--api-key", KEY]);
        if let Some([certificate, key]) = &self.tls {
            command.arg("--cert").arg(certificate).arg("--key").arg(key);
        }
        if let Some(application) = &self.application {
            command.args(["--application", &application.addr.to_string()]);
        }
        command
    }
}

//! The servers of the area `game`. Each has its defaults, except for what is set here.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::Setting;
use crate::bench::bun;
use crate::bench::channels::{KEY, write_keys};
use crate::bench::programs::{Programs, Server};
use crate::bench::sides::Side;
use crate::lab::free_addrs;

/// What the server of one run uses.
#[derive(Debug)]
pub(super) struct Setup<'a> {
    programs: &'a Programs,
    pub(super) clients: SocketAddr,
    pub(super) api: SocketAddr,
    admin: SocketAddr,
    /// Files of the certificate and its key.
    pub(super) tls: Option<[PathBuf; 2]>,
    application: Option<Server>,
}

impl<'a> Setup<'a> {
    pub(super) fn new(programs: &'a Programs, setting: Setting) -> Result<Self> {
        let mut command = programs.command(programs.binary("edge"));
        command.arg("application");
        let application =
            setting.has_application.then(|| programs.start(command, "application")).transpose()?;
        let tls = setting.has_tls.then(|| programs.make_certificate()).transpose()?;
        let [clients, api, admin] = free_addrs()?;
        Ok(Self { programs, clients, api, admin, tls, application })
    }

    /// Starts a server, and waits for its API, which it opens last.
    pub(super) fn start(&self, side: Side) -> Result<Server> {
        let command = match side {
            Side::Bun => self.with_options(bun::command(self.programs, "game.mjs")),
            _ => self.ours()?,
        };
        self.programs.start_at(command, side.name(), self.api)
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
        let mut command = self.programs.tied_command(self.programs.binary("edge"));
        command.args(["game-server", "serve"]).args(settings.iter().flat_map(|setting| ["--set", setting]));
        Ok(command)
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

//! nginx with one worker as the server for HTTP clients, a new process for each run.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::http::{Certificate, Protocol};
use super::programs::{Programs, Server};
use crate::lab::{free_addrs, output};

/// Timeout for an installation.
const INSTALL_TIME: Duration = Duration::from_secs(300);

/// Installs Debian's nginx, unless there is one.
pub(crate) fn install() -> Result<()> {
    install_package("nginx")
}

/// Installs a package of Debian, unless there is a program of its name.
pub(crate) fn install_package(name: &str) -> Result<()> {
    install_program(name, name)
}

/// The same for a program whose package has another name.
pub(crate) fn install_program(name: &str, package: &str) -> Result<()> {
    if is_there(name) {
        return Ok(());
    }
    ensure!(is_there("apt-get"), "{name} is missing, and apt-get to install it");
    for arguments in ["update -q", &format!("install -q -y --no-install-recommends {package}")] {
        let mut apt = Command::new("apt-get");
        apt.args(arguments.split(' ')).env("DEBIAN_FRONTEND", "noninteractive");
        output(apt, INSTALL_TIME).with_context(|| format!("cannot install {name}"))?;
    }
    ensure!(is_there(name), "{name} was installed outside of the path");
    Ok(())
}

fn is_there(program: &str) -> bool {
    let mut command = Command::new("sh");
    command.args(["-c", "command -v \"$0\"", program]);
    output(command, INSTALL_TIME).is_ok()
}

/// Starts nginx and waits until it listens.
pub(crate) fn start(programs: &Programs, protocol: Protocol, certificate: &Certificate) -> Result<Server> {
    let [addr] = free_addrs()?;
    let listen = match protocol {
        Protocol::H1 => format!("listen {addr};"),
        Protocol::Tls => format!("listen {addr} ssl;"),
        Protocol::H2 => format!("listen {addr} ssl http2;"),
    };
    let tls = if protocol.is_secure() {
        let (cert, key) = (certificate.cert.display(), certificate.key.display());
        format!("ssl_certificate \"{cert}\"; ssl_certificate_key \"{key}\";")
    } else {
        String::new()
    };
    launch(programs, addr, &format!("server {{ {listen} {tls} location / {{ return 200 \"hello\"; }} }}"))
}

/// Starts nginx as a reverse proxy with open connections to a server.
pub(crate) fn start_proxy(programs: &Programs, server: SocketAddr) -> Result<Server> {
    let [addr] = free_addrs()?;
    let location = "proxy_pass http://application; proxy_http_version 1.1; proxy_set_header connection \"\";";
    let servers = format!(
        "upstream application {{ server {server}; keepalive 64; keepalive_requests 1000000000; }}\n  \
         server {{ listen {addr}; location / {{ {location} }} }}"
    );
    launch(programs, addr, &servers)
}

/// Starts nginx in front of a web app on a Unix socket, with the headers that dunlin adds for a mounted app.
pub(crate) fn start_web_proxy(programs: &Programs, socket: &Path) -> Result<Server> {
    let [addr] = free_addrs()?;
    let location = "proxy_pass http://application; proxy_http_version 1.1; proxy_max_temp_file_size 0; \
                    proxy_set_header connection \"\"; proxy_set_header host $host; \
                    proxy_set_header x-forwarded-for $remote_addr; proxy_set_header x-forwarded-proto $scheme;";
    let servers = format!(
        "upstream application {{ server \"unix:{}\"; keepalive 64; keepalive_requests 1000000000; }}\n  \
         server {{ listen {addr}; location / {{ {location} }} }}",
        socket.display()
    );
    launch(programs, addr, &servers)
}

/// Starts nginx with one process, and any number of requests on a connection.
fn launch(programs: &Programs, addr: SocketAddr, servers: &str) -> Result<Server> {
    let folder = programs.file("nginx");
    fs::create_dir_all(&folder).context("cannot create the directory of nginx")?;

    let temporary: String = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .iter()
        .map(|kind| format!("  {kind}_temp_path {kind};\n"))
        .collect();
    let configuration = format!(
        "daemon off;\nmaster_process off;\npid nginx.pid;\nerror_log stderr warn;\n\
         events {{ worker_connections 4096; }}\n\
         http {{\n{temporary}  access_log off;\n  tcp_nodelay on;\n  \
         keepalive_requests 1000000000;\n  keepalive_timeout 120s;\n  {servers}\n}}\n"
    );
    let path = folder.join("nginx.conf");
    fs::write(&path, configuration).context("cannot write nginx.conf")?;

    // nginx does not end with its standard input, so the kernel kills it when this process ends.
    let mut nginx = programs.command(Path::new("setpriv"));
    nginx.args(["--pdeathsig", "KILL", "nginx", "-e", "stderr", "-p"]).arg(&folder).arg("-c").arg(&path);
    programs.start_at(nginx, "nginx", addr)
}

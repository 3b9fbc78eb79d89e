//! A project's Compose file and load balancer. Pure.

use super::{File, fill};

const FILE: &str = include_str!("../../templates/compose/compose.yaml");
const BALANCER: &str = include_str!("../../templates/compose/haproxy.cfg");
const README: &str = include_str!("../../templates/compose/README.md");

/// The parts that differ between kinds of projects.
pub(super) struct Compose {
    /// The lines of the node service that provide its binary and files.
    image: &'static str,
    /// Extra lines for the nodes' environment.
    environment: &'static str,
    /// Extra ports that the load balancer publishes.
    ports: &'static str,
    /// The load balancer's sections for those ports.
    listeners: &'static str,
    /// README commands that append to `.env`.
    variables: &'static str,
}

impl Compose {
    /// For a project that has a `Dockerfile`.
    pub(super) const PROGRAM: Self =
        Self { image: "    build: .", environment: "", ports: "", listeners: "", variables: "" };

    /// For a web application, which runs outside of Compose and pushes through the balancer.
    pub(super) const WEB: Self = Self {
        image: include_str!("../../templates/http/compose-node.yaml"),
        environment: "
      DUNLIN_HTTP_SERVICES__Chat__URL: ${APPLICATION_URL:?see the README}/chat/{method}{{slash}}
      DUNLIN_CHANNELS__chat__URL: ${APPLICATION_URL}/subscribe{{slash}}
      DUNLIN_API__LISTEN: \"*:7080\"",
        ports: r#", "127.0.0.1:7080:7080""#,
        listeners: "\nlisten api\n    bind :7080\n    server-template node- 20 node:7080\n",
        variables: "
echo OWNER=$(id -u):$(id -g) >> .env
# Containers can't reach this machine's 127.0.0.1, so make your app listen on another address as well.
echo APPLICATION_URL=http://host.docker.internal:8000 >> .env",
    };

    pub(super) fn files(&self) -> [File; 2] {
        let image = self.image.trim_end();
        let values = [("image", image), ("environment", self.environment), ("ports", self.ports)];
        [
            ("compose.yaml".to_owned(), fill(FILE, &values)),
            ("compose/haproxy.cfg".to_owned(), format!("{BALANCER}{}", self.listeners)),
        ]
    }

    /// The section of the README that starts the containers.
    pub(super) fn readme(&self) -> String {
        fill(README.trim_end(), &[("variables", self.variables)])
    }
}

//! `[dev]`: settings of the `dev` command. Other commands ignore them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The playground.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct DevSection {
    /// Shell command that `dunlin dev` runs alongside the nodes, for example to start your web app. Other
    /// commands ignore it.
    pub(crate) command: Option<String>,
}

//! [`Builder`]: a member's settings, and the checks that they make sense together.

use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use dunlin_files::chain;
use dunlin_net::is_public;
use dunlin_rafthost::Cures;
use dunlin_rafthost::guard::{Settings, host_and_port};
use dunlin_rafthost::node::{Begin, NodeConfig, RestoreError, Target};
use dunlin_rafthost::roster::Member;
use dunlin_rafthttp::{ClusterId, MemberId, PeerTls, PeerUrls};
use tokio::net::TcpListener;

use crate::backend::Replicable;
use crate::error::{Error, Result};
use crate::group::Group;
use crate::replicated::Replicated;
use crate::supervisor::{Setup, Supervisor};
use crate::tls::TlsFiles;

/// The cluster ID of all groups, which keeps them apart from registries and etcd. Each group also has a
/// random identity, which keeps it apart from the others.
const CLUSTER: ClusterId = ClusterId(0x6475_6e6c_696e);

/// The shortest tick. tokio's timers have this resolution.
const TICK_MIN: Duration = Duration::from_millis(1);

/// Configures a member. [`Group::builder`] creates it.
#[derive(Debug)]
#[must_use]
pub struct Builder<S> {
    config: NodeConfig,
    url: String,
    founders: BTreeMap<u64, String>,
    listen: Listen,
    security: Option<Security>,
    has_moved: bool,
    cures: Cures,
    state: PhantomData<fn() -> S>,
}

#[derive(Debug)]
enum Listen {
    AtUrl,
    At(SocketAddr),
    On(TcpListener),
}

#[derive(Debug)]
enum Security {
    PlainText,
    Tls(PeerTls),
    Files(TlsFiles),
}

impl<S: Replicable> Builder<S> {
    pub(crate) fn new(id: u64, url: &str, dir: PathBuf) -> Self {
        let replace = |id| {
            format!(
                "replace member {id} on a running member, and start this one again with an empty directory"
            )
        };
        Self {
            config: NodeConfig::new(MemberId(id), CLUSTER, dir),
            url: url.to_owned(),
            founders: BTreeMap::new(),
            listen: Listen::AtUrl,
            security: None,
            has_moved: false,
            cures: Cures::default()
                .with_replace(replace)
                .with_restore("found a group from it with `Builder::restore_directory`"),
            state: PhantomData,
        }
    }

    /// Sets the IDs and URLs of the members that the group begins with. Every founder needs the same list,
    /// and keeps it when the members change later. The group is founded only once all of them run.
    ///
    /// A member that isn't in the list joins a running group, once that [adds](Group::add_member) it. It
    /// needs no list at all.
    pub fn founders(mut self, founders: impl IntoIterator<Item = (u64, impl Into<String>)>) -> Self {
        self.founders = founders.into_iter().map(|(id, url)| (id, url.into())).collect();
        self
    }

    /// Sets the address to listen on for other members. Default: the host and port of this member's URL.
    pub fn listen(mut self, addr: SocketAddr) -> Self {
        self.listen = Listen::At(addr);
        self
    }

    /// Accepts other members on a socket that is already bound.
    pub fn listener(mut self, listener: TcpListener) -> Self {
        self.listen = Listen::On(listener);
        self
    }

    /// Uses mutual TLS between members, from PEM files that are read at the start. All URLs begin with
    /// `https`.
    ///
    /// Every member's certificate must contain `name`, whatever its address. Anyone with a certificate from
    /// `authority` for that name can act as any member, so dedicate one CA to the group.
    pub fn tls_files(
        mut self,
        authority: impl Into<PathBuf>,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        name: impl Into<String>,
    ) -> Self {
        let (authority, certificate) = (authority.into(), certificate.into());
        self.security =
            Some(Security::Files(TlsFiles { authority, certificate, key: key.into(), name: name.into() }));
        self
    }

    /// Like [`tls_files`](Self::tls_files), with your own rustls settings. These can give each member its own
    /// name, and can be replaced while it runs.
    pub fn tls(mut self, tls: PeerTls) -> Self {
        self.security = Some(Security::Tls(tls));
        self
    }

    /// Uses no TLS, so anyone who can reach the port can act as any member. All URLs begin with `http`, and
    /// members need private addresses.
    pub fn plain_text(mut self) -> Self {
        self.security = Some(Security::PlainText);
        self
    }

    /// Confirms that the URLs of this member or of other founders have changed. Without this, a directory
    /// from another address is rejected as another member's. Start with it only until the group has the new
    /// URLs.
    pub const fn moved(mut self) -> Self {
        self.has_moved = true;
        self
    }

    /// Sets how an operator of your program calls [`Group::replace_member`] for a given ID. Errors about a
    /// lost or outdated directory end with it.
    pub fn replace_command(mut self, command: impl Fn(u64) -> String + Send + Sync + 'static) -> Self {
        let replace =
            move |id| format!("run `{}`, and start this member again with an empty directory", command(id));
        self.cures = self.cures.with_replace(replace);
        self
    }

    /// Sets the interval of the leader's heartbeats. The others elect a new leader after 10 to 14 ticks
    /// without one. Use the same value on all members. Default: 100 ms.
    pub const fn tick(mut self, tick: Duration) -> Self {
        self.config.tick = tick;
        self
    }

    /// Sets the number of log entries between two snapshots. Fewer make a restart faster. For a state in
    /// memory, it counts once per 8 MiB. A snapshot is also due once the log is larger than both 64 MiB and
    /// such a state. Default: 50,000.
    pub fn snapshot_entries(mut self, entries: u64) -> Self {
        self.config.snapshot_entries = entries;
        self.config.snapshot_tail = entries / 10;
        self
    }

    /// Founds a new group from a [backup](Group::backup), by writing this founder's directory, which must be
    /// empty. Do that once, on one founder. Then [start](Self::start) all founders, the others with empty
    /// directories. This blocks.
    ///
    /// The new group's indexes and times are above all that the old one has issued, and the old members can't
    /// join it.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] with the cause. The directory is then unchanged.
    pub fn restore_backup(&self, file: impl AsRef<Path>) -> Result<()> {
        self.restore(|target| target.restore_backup(file.as_ref(), Replicated::<S>::into_new_group))
    }

    /// Like [`restore_backup`](Self::restore_backup), from the directory of a stopped member, after its group
    /// has lost its quorum for good. It includes commands that were never confirmed.
    ///
    /// `dir` can be this founder's own directory. Its previous files then move to the subfolder
    /// `before-restore`.
    ///
    /// # Errors
    ///
    /// [`Error::Rejected`] with the cause. The directories are then unchanged.
    pub fn restore_directory(&self, dir: impl AsRef<Path>) -> Result<()> {
        self.restore(|target| target.restore_voter(dir.as_ref(), Replicated::<S>::into_new_group).map(drop))
    }

    fn restore(&self, restore: impl FnOnce(Target<'_>) -> Result<(), RestoreError>) -> Result<()> {
        let NodeConfig { id, cluster, dir, .. } = &self.config;
        let rejected = |reason| {
            Error::Rejected(format!("cannot restore member {} in {}: {reason}", id.0, dir.display()))
        };

        let Begin::Bootstrap(members) = self.begin().map_err(rejected)?.1 else {
            return Err(rejected("it isn't among the `founders` of the new group".to_owned()));
        };
        restore(Target { id: *id, cluster: *cluster, dir, members: &members })
            .map_err(|error| rejected(chain(&error)))
    }

    /// Returns this member's record, and how it starts with an empty directory.
    fn begin(&self) -> Result<(Member, Begin), String> {
        let has_tls = match self.security {
            None => {
                return Err("choose `tls_files` or `tls`, or `plain_text` on a trusted network".to_owned());
            }
            Some(Security::PlainText) => false,
            Some(Security::Tls(_) | Security::Files(_)) => true,
        };

        let me = member(self.config.id.0, &self.url, has_tls)?;
        let founders = self.founders.iter().map(|(id, url)| member(*id, url, has_tls));
        let begin = begin(&me, founders.collect::<Result<_, _>>()?)?;
        Ok((me, begin))
    }

    /// Starts the member on the current tokio runtime: from its directory if that has data, and otherwise as
    /// a founder or a new member.
    ///
    /// With an empty directory, it first asks the others whether it has run before. If too few respond, this
    /// returns anyway, and the member keeps [waiting](crate::Health::Waiting) for them. It then reports a
    /// failure through [`Group::stopped`].
    ///
    /// A new member stops if its URL isn't the one that it was added with. Remove it, and add it with a new
    /// ID. One with the directory of another group at the same addresses stops once a majority has responded.
    ///
    /// # Errors
    ///
    /// [`Error::Stopped`] with the cause: a setting, the port, or a directory that is damaged, in use,
    /// emptied, outdated or another member's.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future stops the member in the background. It keeps its port and its directory until its
    /// state has loaded.
    pub async fn start(self) -> Result<Group<S>> {
        let context = format!("cannot start member {} from {}", self.config.id.0, self.config.dir.display());
        let setup =
            self.into_setup().await.map_err(|reason| Error::Stopped(format!("{context}: {reason}")))?;
        let supervisor = Supervisor::spawn(setup, context);
        supervisor.started().await?;
        Ok(Group::new(supervisor))
    }

    async fn into_setup(self) -> Result<Setup, String> {
        let begin = self.begin();
        let Self { mut config, url, listen, security, has_moved, cures, .. } = self;
        let tls = match security {
            None | Some(Security::PlainText) => None,
            Some(Security::Tls(tls)) => Some(tls),
            Some(Security::Files(files)) => Some(files.read().map_err(|error| chain(&*error))?),
        };
        if config.tick < TICK_MIN {
            return Err(format!("the tick must be at least {TICK_MIN:?}"));
        }
        let (me, begin) = begin?;
        config.urls = me.urls;

        let listener = listen.bind(host_and_port(url.trim())).await?;
        let settings = Settings { has_moved, ..Settings::new(&config, &begin) };
        Ok(Setup { config, settings, cures, listener, tls })
    }
}

impl Listen {
    async fn bind(self, url_addr: &str) -> Result<TcpListener, String> {
        let (bound, addr) = match self {
            Self::On(listener) => return Ok(listener),
            Self::At(addr) => (TcpListener::bind(addr).await, addr.to_string()),
            Self::AtUrl => (TcpListener::bind(url_addr).await, url_addr.to_owned()),
        };
        bound.map_err(|error| format!("cannot listen on {addr}: {error}"))
    }
}

/// Checks a member's ID and URL, and returns its record.
pub(crate) fn member(id: u64, url: &str, has_tls: bool) -> Result<Member, String> {
    if id == 0 {
        return Err("member IDs start at 1".to_owned());
    }
    let url = url.trim().trim_end_matches('/');
    PeerUrls::new([url]).map_err(|error| format!("invalid URL of member {id}: {}", chain(&error)))?;
    let (scheme, security) = if has_tls { ("https://", "TLS") } else { ("http://", "plain text") };
    if !url.starts_with(scheme) {
        return Err(format!(
            "the URL of member {id} must begin with {scheme}, because the group uses {security}"
        ));
    }
    if !has_tls && host_and_port(url).parse().is_ok_and(|addr: SocketAddr| is_public(addr.ip())) {
        return Err(format!("member {id} has a public address, so the group needs `tls_files` or `tls`"));
    }
    Ok(Member { id, urls: vec![url.to_owned()], ..Member::default() })
}

/// Decides whether a member with an empty directory founds its group or joins it.
fn begin(me: &Member, founders: Vec<Member>) -> Result<Begin, String> {
    for founder in &founders {
        if let Some(other) = founders.iter().find(|other| other.id > founder.id && other.urls == founder.urls)
        {
            return Err(format!("the founders {} and {} have the same URL", founder.id, other.id));
        }
    }
    match founders.iter().find(|founder| founder.id == me.id) {
        None => Ok(Begin::Join(founders)),
        Some(named) if named.urls == me.urls => Ok(Begin::Bootstrap(founders)),
        Some(named) => Err(format!(
            "its URL is {}, but the founders list it at {}",
            me.urls.concat(),
            named.urls.concat()
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_with_a_public_address_needs_tls() {
        assert!(member(1, "http://8.8.8.8:7001", false).unwrap_err().contains("has a public address"));
        assert!(member(1, "https://8.8.8.8:7001", true).is_ok());
        assert!(member(1, "http://10.0.0.1:7001", false).is_ok());
    }
}

//! `POST /api/v1/commands/{command}`: the only routes that change something.
//!
//! The preview of `rollback --all` compares only the served configurations, and not those that nodes keep. The preview of
//! `release-quarantine` has no difference for several groups, or for a part that is withheld only from some client versions.
//!
//! A NACKed secret fails no command if only an earlier listener in the history names it. Envoy stays subscribed to that secret until
//! this listener has drained.

mod access;
mod deletions;
mod log;
mod plan;
mod request;
mod resumed;
mod rollback;
mod source;
mod steering;
mod streams;

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Path, Request, State};
use axum::routing::{get, post};
use portolan_cache::SnapshotCacheWriter;
use portolan_core::GroupKey;
use portolan_translator::Publisher;

use self::access::Access;
pub use self::access::Caller;
use self::deletions::Confirm;
use self::log::Log;
use self::plan::Plan;
use self::request::{Arguments, Command, Signature};
use crate::Token;
use crate::api::{CommandReport, CommandsJson};
use crate::fleet::Fleet;
use crate::history::Histories;
use crate::reply::{Json, Problem};

/// The size of a request's body.
const MAX_BODY: usize = 16 * 1024;

/// Switches on the routes with which operators roll back, release, confirm a deletion, and end other waits. The command
/// `portolan` calls them. Pass the value to [`Admin::with_commands`](crate::Admin::with_commands).
///
/// There is no way to create it without a token or an authorization hook. The routes deny each request that a web page can
/// cause, whatever its credentials are. They log the author and the reason of each command.
///
/// ```no_run
/// use portolan_admin::{Admin, Commands, Token, TokenError};
///
/// fn with_commands(admin: Admin) -> Result<Admin, TokenError> {
///     Ok(admin.with_commands(Commands::for_token(Token::from_file("/run/secrets/portolan")?)))
/// }
/// ```
#[derive(Clone)]
#[must_use]
pub struct Commands {
    access: Access,
    confirm: Option<Arc<dyn Confirm>>,
    log: Arc<Log>,
}

impl Commands {
    /// Permits all commands to clients that send this token. The token does not identify a person, so the author of a command
    /// is the name that the client claims.
    pub fn for_token(token: Token) -> Self {
        Self::new(Access::Token(token))
    }

    /// Lets a function decide about each command, also about a dry run. It returns the name of the author, or the reason for a
    /// denial. It must not block, and a panic denies the command.
    ///
    /// ```
    /// use portolan_admin::Commands;
    ///
    /// let commands = Commands::for_hook(|caller| {
    ///     let identity = caller.peer().identity().unwrap_or_default();
    ///     match identity.strip_prefix("spiffe://example.org/operator/") {
    ///         Some(name) => Ok(name.to_owned()),
    ///         None => Err("the client certificate is not that of an operator".to_owned()),
    ///     }
    /// });
    /// # drop(commands);
    /// ```
    pub fn for_hook(
        authorize: impl Fn(&Caller<'_>) -> Result<String, String> + Send + Sync + 'static,
    ) -> Self {
        Self::new(Access::Hook(Arc::new(authorize)))
    }

    fn new(access: Access) -> Self {
        Self {
            access,
            confirm: None,
            log: Arc::default(),
        }
    }

    /// Adds the confirmation of deletions, and keeps the publish loop running. `ControlPlane::admin_with_commands` calls it for
    /// you.
    pub fn with_publisher<M, K>(
        mut self,
        publisher: &Publisher<M, K>,
        groups: &SnapshotCacheWriter<K>,
    ) -> Self
    where
        M: Send + Sync + 'static,
        K: GroupKey,
    {
        self.confirm = Some(Arc::new((publisher.clone(), groups.clone())));
        self
    }

    pub(crate) fn token(&self) -> Option<&Token> {
        match &self.access {
            Access::Token(token) => Some(token),
            Access::Hook(_) => None,
        }
    }
}

impl fmt::Debug for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Commands").finish_non_exhaustive()
    }
}

/// The parts of a control plane on which commands act.
pub(crate) struct CommandContext {
    pub(crate) commands: Option<Commands>,
    pub(crate) fleet: Arc<Fleet>,
    pub(crate) histories: Histories,
}

impl CommandContext {
    /// The route that reads the log, and the routes of the commands.
    pub(crate) fn routes(self) -> (Router, Router) {
        let context = Arc::new(self);
        let log = Router::new().route("/api/v1/commands", get(overview));
        let commands = Router::new().route("/api/v1/commands/{command}", post(receive));
        (
            log.with_state(Arc::clone(&context)),
            commands.with_state(context),
        )
    }

    fn plan(&self, command: Command, arguments: &Arguments) -> Result<Plan, Problem> {
        match command {
            Command::Rollback => self.plan_rollback(arguments),
            Command::Release => self.plan_release(arguments),
            Command::CancelRollout | Command::CompleteRollout => {
                self.plan_end_of_rollout(command, arguments)
            }
            Command::ReleaseQuarantine => self.plan_release_of_quarantine(arguments),
            Command::ConfirmDeletion => self.plan_confirmation(arguments),
            Command::EndDelays | Command::ResendNacked => self.plan_for_streams(command, arguments),
        }
    }

    /// Plans a command, and carries it out if it has a signature.
    async fn run(
        self: Arc<Self>,
        command: Command,
        arguments: Arguments,
        signature: Option<Signature>,
    ) -> Result<CommandReport, Problem> {
        let blocking = self.histories.blocking.clone();
        let expected = arguments.expect.clone();
        let unread = if arguments.read_source {
            self.read_source().await
        } else {
            None
        };
        let mut plan = blocking.run(move || self.plan(command, &arguments)).await?;
        plan.report.warnings.extend(unread);
        plan.check(expected.as_deref())?;
        plan.finish(signature).await
    }
}

async fn overview(State(context): State<Arc<CommandContext>>) -> Json<CommandsJson> {
    let log = context
        .commands
        .as_ref()
        .map(|commands| commands.log.records());
    Json(CommandsJson {
        enabled: log.is_some(),
        log: log.unwrap_or_default(),
    })
}

async fn receive(
    State(context): State<Arc<CommandContext>>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Json<CommandReport>, Problem> {
    let commands = context.commands.clone();
    let commands = commands.ok_or_else(|| {
        Problem::denied("the command routes of this control plane are off").with_code("off")
    })?;
    let (head, body) = request.into_parts();
    let peer = crate::read_access::peer(&context.fleet.xds, &head.extensions);
    let peer = peer.ok_or_else(|| Problem::denied("the client cannot be identified"))?;
    let note_denial = |problem: &Problem| commands.log.denied(&name, &peer, problem);
    commands
        .access
        .check_head(&head.headers)
        .inspect_err(note_denial)?;
    let command = Command::named(&name)?;
    let body = to_bytes(body, MAX_BODY).await;
    let body =
        body.map_err(|_| Problem::invalid("the body is incomplete, or larger than 16 KiB"))?;
    let arguments = Arguments::parse(command, &body)?;
    let caller = Caller::new(command, &arguments, &peer, &head);
    let author = commands.access.author(&caller).inspect_err(note_denial)?;
    if arguments.dry_run {
        return context.run(command, arguments, None).await.map(Json);
    }
    let signature = Signature::new(author, &arguments)?;
    // A client that leaves must neither interrupt the command nor keep it out of the log.
    let task = tokio::spawn(async move {
        let target = arguments.describe_target();
        let result = context
            .run(command, arguments, Some(signature.clone()))
            .await;
        commands.log.add(command, target, signature, &peer, &result);
        result
    });
    task.await.expect("a command does not panic").map(Json)
}

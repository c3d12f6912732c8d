//! Connection options (endpoints, TLS, login, timeouts), and the clients that they make.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use kelp_admin::config::quantity::parse_duration;
use kelp_client::{
    Client, ClientBuilder, ClientError, ConnectError, Connection, ConnectionOptions, Consistency,
    Expiry, Login, RequestOptions, Tls, TokioTransport,
};
use kelp_command::failure::with_hint;
use kelp_command::{Environment, Exit, Failure, block_on, refusal};
use kelp_state::ClusterId;
use tokio::time::Instant;

use super::login::LoginOptions;
use super::saved_logins::SavedLogins;
use super::tls_files::TlsFiles;

/// The client address of a node with default settings.
const ENDPOINT_DEFAULT: &str = "127.0.0.1:4800";
/// How long a call may take, all attempts together.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// How long it may take to connect to a node that is tried once.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// How old a stale read may be when no age is given.
const STALE_DEFAULT: Duration = Duration::from_secs(1);

/// Options of all commands that connect to a cluster; valid before or after the command name.
#[derive(Clone, Debug, Default, Args)]
#[expect(clippy::doc_markdown, reason = "these comments are the help texts")]
#[command(next_help_heading = "Connection")]
pub(crate) struct ClientArgs {
    /// Nodes to use, any of the cluster: HOST:PORT,HOST:PORT [default: 127.0.0.1:4800] [env:
    /// KELP_ENDPOINTS]
    #[arg(long, value_name = "ADDRS")]
    endpoints: Option<String>,
    /// Use TLS and trust this CA certificate [env: KELP_CA]
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Client certificate [env: KELP_CERT]
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Private key of the client certificate [env: KELP_KEY]
    #[arg(id = "key-file", long = "key", value_name = "FILE")]
    key: Option<PathBuf>,
    /// A client's or a node's bundle, instead of --ca, --cert and --key
    #[arg(long, value_name = "DIR", conflicts_with = "cert")]
    certs: Option<PathBuf>,
    /// Log in as this user [env: KELP_USER]
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Read the user's password from this file; - is standard input [env: KELP_PASSWORD_FILE, or
    /// the password itself in KELP_PASSWORD]
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Request timeout including retries, such as 500ms or 5s [default: 5s] [env: KELP_TIMEOUT]
    #[arg(long, value_name = "DURATION")]
    timeout: Option<String>,
    /// Read consistency: linearizable, or stale[:MS] to accept data up to MS milliseconds old (1000
    /// if omitted) [default: linearizable] [env: KELP_CONSISTENCY]
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<String>,
    /// Output format [default: table]
    #[arg(short, long, value_enum, value_name = "FORMAT")]
    output: Option<OutputFormat>,
    /// The options of the shell that runs this command.
    #[arg(skip)]
    shell: Option<Box<Target>>,
}

/// How results are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum OutputFormat {
    /// Human-readable text
    #[default]
    Table,
    /// JSON, for scripts
    Json,
    /// Only the bytes
    Raw,
}

/// What a client command gets beside its own arguments.
pub(crate) struct Context<'a> {
    /// The options before the command's name.
    pub(crate) above: ClientArgs,
    pub(crate) environment: Environment<'a>,
}

impl Context<'_> {
    /// Whether it names a client certificate, whose key the command may then name.
    pub(crate) fn has_certificate(&self) -> bool {
        let variable = (self.environment)("KELP_CERT");
        self.above.cert.is_some() || variable.is_some_and(|path| !path.is_empty())
    }
}

/// Checked options of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    /// At least one "host:port".
    pub(crate) endpoints: Vec<String>,
    /// The timeout of a call, including retries.
    pub(crate) timeout: Duration,
    pub(crate) is_timeout_given: bool,
    pub(crate) tls: Option<Tls>,
    /// The file of the trusted CA.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) login: Option<Login>,
    /// The cluster that a saved login or a shell is for.
    pub(crate) cluster: Option<ClusterId>,
    /// The nodes of other shards, if an endpoint may lead to them.
    pub(crate) excluded_nodes: Vec<u16>,
    /// Only the shell and the commands about keys select another database than 0.
    pub(crate) database: u8,
    pub(crate) consistency: Consistency,
    /// Whether the consistency is `stale:MS`, and not `stale` with the default age.
    pub(crate) is_age_given: bool,
    pub(crate) output: OutputFormat,
}

impl ClientArgs {
    /// The target of the options `--endpoints` and `--certs` alone.
    pub(crate) fn resolve_bundle(endpoints: String, bundle: PathBuf) -> Result<Target, Failure> {
        let options = Self {
            endpoints: Some(endpoints),
            certs: Some(bundle),
            ..Self::default()
        };
        options.resolve_without_saved(Context {
            above: Self::default(),
            environment: &|_| None,
        })
    }

    /// Makes the options before a command's name continue those of a shell.
    pub(crate) fn in_shell(self, shell: Target) -> Self {
        let shell = Some(Box::new(shell));
        Self { shell, ..self }
    }

    /// Removes and returns `--key` if there is no `--cert`: it then names a column.
    pub(crate) fn take_key_without_certificate(&mut self) -> Result<Option<String>, Failure> {
        if self.cert.is_some() {
            return Ok(None);
        }
        let key = self.key.take().map(PathBuf::into_os_string);
        let key = key.map(OsString::into_string).transpose();
        key.map_err(|_| Failure::usage("--key: the name of a column is text"))
    }

    /// Whether a flag names endpoints. The environment does not count.
    pub(crate) fn has_endpoints(&self) -> bool {
        self.endpoints.is_some()
    }

    /// Whether a flag is given that applies to requests, apart from the endpoints.
    pub(crate) fn has_request_flags(&self) -> bool {
        let files = [
            &self.ca,
            &self.cert,
            &self.key,
            &self.certs,
            &self.password_file,
        ];
        let texts = [&self.user, &self.timeout, &self.consistency];
        files.iter().any(|file| file.is_some()) || texts.iter().any(|text| text.is_some())
    }

    /// The output format that a flag names.
    pub(crate) fn output(&self) -> Option<OutputFormat> {
        self.output
    }

    /// The endpoints that the options name.
    pub(crate) fn endpoints(&self, context: &Context<'_>) -> Result<Vec<String>, Failure> {
        let variable = (context.environment)("KELP_ENDPOINTS").filter(|text| !text.is_empty());
        let given = [&self.endpoints, &context.above.endpoints, &variable];
        let given = given.into_iter().find_map(Option::as_deref);
        parse_endpoints(given.unwrap_or(ENDPOINT_DEFAULT))
    }

    /// Merges and validates the options. Precedence: after the command name, before it,
    /// environment, `kelp login`, defaults.
    pub(crate) fn resolve(self, context: Context<'_>) -> Result<Target, Failure> {
        let logins = SavedLogins::path(context.environment);
        self.resolve_with(context, logins)
    }

    /// Like `resolve`, but ignores what `kelp login` has saved.
    pub(crate) fn resolve_without_saved(self, context: Context<'_>) -> Result<Target, Failure> {
        self.resolve_with(context, None)
    }

    fn resolve_with(
        self,
        mut context: Context<'_>,
        logins: Option<PathBuf>,
    ) -> Result<Target, Failure> {
        if let Some(shell) = context.above.shell.take() {
            return self.apply_to(context.above.apply_to(*shell)?);
        }
        let endpoints = self.endpoints(&context)?;
        let Context { above, environment } = context;
        let variable = |name: &str| environment(name).filter(|text| !text.is_empty());
        let flags = self.tls_files()?.or(above.tls_files()?);
        let login = LoginOptions::merge(
            self.user.or(above.user),
            self.password_file.or(above.password_file),
            flags.cert.is_some(),
            environment,
        )?;
        let mut tls = flags.or(TlsFiles {
            ca: variable("KELP_CA").map(PathBuf::from),
            cert: variable("KELP_CERT").map(PathBuf::from),
            key: variable("KELP_KEY").map(PathBuf::from),
            bundle: None,
        });
        let needs_password = !login.has_password() && (login.user.is_some() || tls.cert.is_none());
        let logins = match logins {
            Some(path) if needs_password => Some(SavedLogins::read(&path)?),
            // It can only explain why the CA is missing, so a damaged file is no error.
            Some(path) if tls.ca.is_none() => SavedLogins::read(&path).ok(),
            _ => None,
        };
        let mut saved = logins.and_then(|logins| logins.find(&endpoints));
        if let Some(found) = &saved
            && let Some(reason) = found.obstacle(&endpoints, login.user.as_deref(), needs_password)
        {
            refusal::note_unused_login(reason);
            saved = None;
        }
        tls.ca = tls.ca.or_else(|| saved.as_ref()?.ca.clone());
        let timeout = self
            .timeout
            .or(above.timeout)
            .or_else(|| variable("KELP_TIMEOUT"));
        let consistency = self
            .consistency
            .or(above.consistency)
            .or_else(|| variable("KELP_CONSISTENCY"));
        Ok(Target {
            endpoints,
            is_timeout_given: timeout.is_some(),
            timeout: match timeout {
                Some(text) => parse_timeout(&text)?,
                None => TIMEOUT_DEFAULT,
            },
            ca: tls.ca.clone(),
            tls: tls.load()?,
            cluster: saved.as_ref().map(|saved| saved.cluster_id),
            excluded_nodes: Vec::new(),
            database: 0,
            is_age_given: consistency.as_ref().is_some_and(|text| text.contains(':')),
            consistency: match consistency {
                Some(text) => parse_consistency(&text)?,
                None => Consistency::Linearizable,
            },
            output: self.output.or(above.output).unwrap_or_default(),
            // Last, because it may prompt.
            login: login.resolve(saved.as_ref())?,
        })
    }

    /// Applies the options of a line to those of its shell.
    fn apply_to(self, mut shell: Target) -> Result<Target, Failure> {
        let files = [self.ca, self.cert, self.key, self.certs, self.password_file];
        if self.endpoints.is_some() || self.user.is_some() || files.iter().any(Option::is_some) {
            return Err(Failure::usage(
                "the endpoints, certificates and user are those of the shell: start another \
                 `kelp shell` with these options",
            ));
        }
        if let Some(text) = self.timeout {
            (shell.timeout, shell.is_timeout_given) = (parse_timeout(&text)?, true);
        }
        if let Some(text) = self.consistency {
            shell.consistency = parse_consistency(&text)?;
            shell.is_age_given = text.contains(':');
        }
        shell.output = self.output.unwrap_or(shell.output);
        Ok(shell)
    }

    fn tls_files(&self) -> Result<TlsFiles, Failure> {
        // Not a rule of the grammar, because `import` takes `--key` for a column before this.
        if self.certs.is_some() && self.key.is_some() {
            return Err(Failure::usage("give --certs or --key, not both"));
        }
        let named = TlsFiles {
            ca: self.ca.clone(),
            cert: self.cert.clone(),
            key: self.key.clone(),
            bundle: None,
        };
        let bundle = self.certs.as_deref().map(TlsFiles::of_bundle).transpose()?;
        Ok(named.or(bundle.unwrap_or_default()))
    }
}

impl Target {
    /// A copy with the timeout capped at `time`.
    pub(crate) fn within(&self, time: Duration) -> Self {
        Self {
            timeout: self.timeout.min(time),
            ..self.clone()
        }
    }

    /// A client for all endpoints. Nothing is dialled yet.
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        Ok(self.builder().build()?)
    }

    /// Makes one call with a new client, and waits for its result.
    pub(crate) fn call<T>(
        &self,
        call: impl AsyncFnOnce(Client) -> Result<T, ClientError>,
    ) -> Result<T, Failure> {
        block_on(async { Ok(call(self.client()?).await?) })
    }

    /// Like `client`, with a session: a write whose reply is lost is retried and executed once.
    pub(crate) fn client_with_session(&self) -> Result<Client, Failure> {
        Ok(self.builder().exactly_once(true).build()?)
    }

    /// A client for one node alone.
    pub(crate) fn client_of(&self, endpoint: &str) -> Result<Client, Failure> {
        Ok(self.builder().endpoints([endpoint]).build()?)
    }

    /// A client for one node, which fails immediately if that node is down.
    pub(crate) fn client_if_up(&self, endpoint: &str) -> Result<Client, Failure> {
        // There is one attempt, which a busy host may answer late.
        let connect = self.timeout.min(CONNECT_TIME_MAX);
        let builder = self.builder().endpoints([endpoint]).patient(false);
        let builder = builder.connect_timeout(connect).attempt_timeout(connect);
        Ok(builder.build()?)
    }

    /// A client for all endpoints that spreads over several connections.
    pub(crate) fn client_over(&self, connections: usize) -> Result<Client, Failure> {
        Ok(self.builder().connections(connections).build()?)
    }

    /// One connection to one node, in one attempt.
    pub(crate) async fn connect(&self, endpoint: &str) -> Result<Connection, Failure> {
        // The builder checks the form of the endpoint.
        self.client_of(endpoint)?;
        let address = endpoint
            .split_once("://")
            .map_or(endpoint, |(_, rest)| rest);
        let address = address.trim_end_matches('/');
        let (options, deadline) = (self.connection_options(), Instant::now() + self.timeout);
        let opened = Connection::open(&TokioTransport, address, &options, deadline).await;
        opened.map_err(|error| match (error.refusal(), &error) {
            (Some(status), ConnectError::Refused { message, .. }) => {
                let message = message.clone();
                Failure::from(&ClientError::Refused { status, message })
            }
            (Some(status), _) => with_hint(Failure::caused(Exit::Refused, &error), status),
            (None, _) => Failure::caused(Exit::Unavailable, &error),
        })
    }

    /// The options for every request about keys.
    pub(crate) fn request_options(&self) -> RequestOptions {
        RequestOptions {
            database: self.database,
            consistency: self.consistency,
            ..RequestOptions::default()
        }
    }

    /// The options for a write that sets an expiry.
    pub(crate) fn write_options(&self, expiry: Expiry) -> RequestOptions {
        RequestOptions {
            expiry,
            ..self.request_options()
        }
    }

    fn builder(&self) -> ClientBuilder {
        // A command exits after its reply, so a session would cost more than it saves.
        let builder = Client::builder().timeout(self.timeout).exactly_once(false);
        let builder = builder.endpoints(&self.endpoints);
        builder.connection_options(self.connection_options())
    }

    fn connection_options(&self) -> ConnectionOptions {
        ConnectionOptions {
            tls: self.tls.clone(),
            login: self.login.clone(),
            cluster: self.cluster,
            excluded_nodes: self.excluded_nodes.clone(),
            ..ConnectionOptions::default()
        }
    }
}

fn parse_endpoints(text: &str) -> Result<Vec<String>, Failure> {
    let endpoints: Vec<String> = text
        .split(',')
        .map(str::trim)
        .filter(|endpoint| !endpoint.is_empty())
        .map(ToOwned::to_owned)
        .collect();
    if endpoints.is_empty() {
        return Err(Failure::usage(
            "--endpoints: give at least one HOST:PORT, as in 127.0.0.1:4800",
        ));
    }
    if let Some(host) = endpoints.iter().find(|text| !text.contains([':', '/'])) {
        return Err(Failure::usage(format!(
            "--endpoints: '{host}' is not host:port: nodes listen on {host}:4800 by default"
        )));
    }
    Ok(endpoints)
}

fn parse_timeout(text: &str) -> Result<Duration, Failure> {
    let timeout =
        parse_duration(text).map_err(|error| Failure::usage(format!("--timeout: {error}")))?;
    if timeout.is_zero() {
        return Err(Failure::usage(
            "--timeout: 0 leaves no time for an answer: give one, as in 5s",
        ));
    }
    Ok(timeout)
}

fn parse_consistency(text: &str) -> Result<Consistency, Failure> {
    let age = match text.split_once(':') {
        None if text == "linearizable" => return Ok(Consistency::Linearizable),
        None if text == "stale" => Some(STALE_DEFAULT),
        Some(("stale", milliseconds)) => milliseconds.parse().ok().map(Duration::from_millis),
        _ => None,
    };
    age.map(|max_age| Consistency::Stale { max_age })
        .ok_or_else(|| {
            Failure::usage(format!(
                "--consistency: '{text}' is neither linearizable nor stale nor stale:MS"
            ))
        })
}

#[cfg(test)]
mod tests;

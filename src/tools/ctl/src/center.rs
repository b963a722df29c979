//! Resolves the endpoints, credentials and timeout of a command: flags override the profile, which overrides the
//! environment. Resolution is lazy, so offline commands never prompt for a password.

use std::cell::OnceCell;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;

use super::Error;
use super::endpoint::{self, Endpoints};
use super::http::Client;
use super::http::guess::Origin;
use super::login::{LoginArguments, User};
use super::profile::{Listed, Profile, Profiles};
use super::session::Session;
use super::trust::{self, TrustArguments};
use crate::flags::GLOBAL;
use crate::session::Grpc;

/// Environment variable that selects the profile.
pub const VARIABLE: &str = "PLACEMENT_CTL_PROFILE";

/// Default request timeout.
const TIMEOUT: Duration = Duration::from_secs(5);

/// One day: long enough for any use, and far from overflowing an `Instant`.
const TIMEOUT_SECONDS_MAX: f64 = 86_400.0;

/// Global connection flags.
#[derive(Clone, Debug, Default, Args)]
pub struct CenterArguments {
    /// gRPC addresses of members, comma-separated; the first healthy one is used [default: $PLACEMENT_CTL_ENDPOINT,
    /// else 127.0.0.1:8871]
    #[arg(long, visible_alias = "endpoints", value_name = "HOST:PORT", global = true, help_heading = GLOBAL)]
    pub endpoint: Option<Endpoints>,
    /// HTTP addresses of members, for administration [default: the port of --endpoint plus 100;
    /// $PLACEMENT_CTL_HTTP_ENDPOINT if neither --endpoint nor a profile gives an endpoint]
    #[arg(long, value_name = "HOST:PORT", global = true, help_heading = GLOBAL)]
    pub http_endpoint: Option<Endpoints>,
    /// Profile to use from the --config file [default: $PLACEMENT_CTL_PROFILE, else the file's default]
    #[arg(long, value_name = "NAME", global = true, help_heading = GLOBAL)]
    pub profile: Option<String>,
    /// Profile file [default: $PLACEMENT_CTL_CONFIG, else ~/.config/placement-ctl/config.toml]
    #[arg(long, value_name = "FILE", global = true, help_heading = GLOBAL)]
    pub config: Option<PathBuf>,
    /// TLS options
    #[command(flatten)]
    pub trust: TrustArguments,
    /// Credentials
    #[command(flatten)]
    pub login: LoginArguments,
    /// Request timeout in seconds [default: 5]
    #[arg(long, value_name = "SECONDS", global = true, value_parser = seconds, help_heading = GLOBAL)]
    pub timeout: Option<Duration>,
    /// Broker cluster; KIND may be omitted if NAME is unique, and the flag if there is only one cluster
    #[arg(long, value_name = "KIND:NAME", global = true, help_heading = GLOBAL)]
    pub cluster: Option<String>,
}

impl CenterArguments {
    /// Whether no connection flag was given.
    pub fn is_empty(&self) -> bool {
        let named = self.endpoint.is_some() || self.http_endpoint.is_some();
        let profile = self.profile.is_some() || self.config.is_some();
        !named
            && !profile
            && self.trust.is_empty()
            && self.login.is_empty()
            && self.timeout.is_none()
    }

    /// Fills missing flags from `outer`. Addresses are not inherited if these flags select another center.
    pub fn or(self, outer: &CenterArguments) -> CenterArguments {
        let mut outer = outer.clone();
        if self.profile.is_some() {
            outer.endpoint = None;
        }
        if self.profile.is_some() || self.endpoint.is_some() {
            outer.http_endpoint = None;
        }
        CenterArguments {
            endpoint: self.endpoint.or(outer.endpoint),
            http_endpoint: self.http_endpoint.or(outer.http_endpoint),
            profile: self.profile.or(outer.profile),
            config: self.config.or(outer.config),
            trust: self.trust.or(outer.trust),
            login: self.login.or(outer.login),
            timeout: self.timeout.or(outer.timeout),
            cluster: self.cluster.or(outer.cluster),
        }
    }

    /// The named profile, or the default one if no endpoint is given. An explicit endpoint therefore never receives
    /// another center's credentials or certificates.
    fn chosen_profile(&self) -> Result<Profile, Error> {
        let named = self
            .profile
            .clone()
            .or_else(|| endpoint::variable(VARIABLE));
        let by_flag = self.endpoint.is_some() || self.http_endpoint.is_some();
        let mut variables = [endpoint::VARIABLE, endpoint::HTTP_VARIABLE].into_iter();
        let elsewhere = by_flag || variables.any(|name| endpoint::variable(name).is_some());
        if named.is_none() && elsewhere {
            return Ok(Profile::default());
        }
        let (profiles, path) = Profiles::read(self.config.as_deref())?;
        match named.or_else(|| profiles.default.clone()) {
            Some(name) => profiles.named(&name, &path),
            None => Ok(Profile::default()),
        }
    }

    fn resolve(&self) -> Result<Target, Error> {
        crate::variables::check()?;
        let profile = self.chosen_profile()?;
        // If a flag or the profile selects the center, an HTTP address of lower precedence may belong to another one.
        let by_flag = self.endpoint.is_some();
        let is_named = by_flag || profile.endpoint.is_some();
        let http = resolve_endpoints(
            &self.http_endpoint,
            profile.http_endpoint.filter(|_| !by_flag),
            (!is_named).then_some(endpoint::HTTP_VARIABLE),
        )?;
        let endpoints =
            resolve_endpoints(&self.endpoint, profile.endpoint, Some(endpoint::VARIABLE))?;
        let guess = match (&endpoints, &http) {
            (_, None) => Some(Guess::Http),
            (None, Some(_)) => Some(Guess::Grpc),
            (Some(_), Some(_)) => None,
        };
        let endpoints = endpoints.unwrap_or_else(Endpoints::localhost);
        let trust = TrustArguments {
            cacert: self.trust.cacert.clone().or(profile.cacert),
            cert: self.trust.cert.clone().or(profile.cert),
            key: self.trust.key.clone().or(profile.key),
        };
        let user = profile.user.map(|user| user.parse::<User>()).transpose();
        let user = user.map_err(|reason| Error::Center(format!("user: {reason}")))?;
        let login = LoginArguments {
            login: self.login.login.clone().or(user),
            password_file: self.login.password_file.clone().or(profile.password_file),
        };
        let of_profile = |text: f64| seconds(&text.to_string()).map_err(Error::Center);
        let time = match (self.timeout, profile.timeout) {
            (Some(time), _) => time,
            (None, Some(text)) => of_profile(text)?,
            (None, None) => TIMEOUT,
        };
        Ok(Target {
            http: http.unwrap_or_else(|| endpoints.http()),
            guess,
            grpc: Grpc {
                endpoints,
                trust: trust::read(&trust)?,
                login: login.resolve()?,
                time,
            },
        })
    }
}

/// The endpoints from the flag, else the profile, else the environment.
fn resolve_endpoints(
    flag: &Option<Endpoints>,
    profile: Option<Listed>,
    variable: Option<&str>,
) -> Result<Option<Endpoints>, Error> {
    if flag.is_some() {
        return Ok(flag.clone());
    }
    let variable = variable.and_then(|name| Some((endpoint::variable(name)?, name)));
    let listed = profile.map(|listed| (listed.text(), "the profile"));
    let Some((text, source)) = listed.or(variable) else {
        return Ok(None);
    };
    let parsed = text.parse::<Endpoints>().map(Some);
    parsed.map_err(|reason| Error::Center(format!("{text:?} in {source}: {reason}")))
}

/// The addresses that the user has not given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guess {
    Http,
    Grpc,
}

#[derive(Debug)]
struct Target {
    grpc: Grpc,
    http: Endpoints,
    guess: Option<Guess>,
}

/// The center selected on the command line.
#[derive(Debug)]
pub struct Center {
    arguments: CenterArguments,
    target: Rc<OnceCell<Target>>,
}

impl Center {
    /// The value of `--cluster`.
    pub fn cluster(&self) -> Option<String> {
        self.arguments.cluster.clone()
    }

    /// Stores the flags without resolving them.
    pub fn new(arguments: CenterArguments) -> Center {
        Center {
            arguments,
            target: Rc::default(),
        }
    }

    /// The center for one command's own flags; `None` if they override nothing.
    pub fn with_overrides(&self, flags: CenterArguments) -> Option<Center> {
        if !flags.is_empty() {
            return Some(Center::new(flags.or(&self.arguments)));
        }
        // Same center: share the resolved target, so that the password is not prompted for again.
        flags.cluster.is_some().then(|| Center {
            arguments: flags.or(&self.arguments),
            target: Rc::clone(&self.target),
        })
    }

    /// The connection flags.
    pub fn arguments(&self) -> &CenterArguments {
        &self.arguments
    }

    fn target(&self) -> Result<&Target, Error> {
        if let Some(target) = self.target.get() {
            return Ok(target);
        }
        let target = self.arguments.resolve()?;
        Ok(self.target.get_or_init(|| target))
    }

    /// Connects to the first healthy endpoint and logs in.
    pub async fn session(&self) -> Result<Session, Error> {
        let target = self.target()?;
        self.session_with(&target.grpc.endpoints).await
    }

    /// Connects to every reachable endpoint; fails if there is none.
    pub async fn sessions(&self) -> Result<Vec<Session>, Error> {
        let target = self.target()?;
        let (mut sessions, mut failed) = (Vec::new(), None);
        for endpoint in target.grpc.endpoints.iter() {
            match self.session_with(&Endpoints::one(endpoint)).await {
                Ok(session) => sessions.push(session),
                Err(error @ Error::Unreachable { .. }) => failed = Some(error),
                Err(error) => return Err(error),
            }
        }
        match failed {
            Some(error) if sessions.is_empty() => Err(error),
            _ => Ok(sessions),
        }
    }

    async fn session_with(&self, endpoints: &Endpoints) -> Result<Session, Error> {
        let target = self.target()?;
        let session = target.grpc.open(endpoints).await?;
        if target.guess == Some(Guess::Grpc) {
            self.client()?.confirm_session(&session).await?;
        }
        Ok(session)
    }

    /// A client of the HTTP API.
    pub fn client(&self) -> Result<Client, Error> {
        let Target { grpc, http, guess } = self.target()?;
        let mut client = Client::new(
            http.clone(),
            grpc.trust.as_ref(),
            grpc.time,
            grpc.login.clone(),
        )?;
        client.cluster.clone_from(&self.arguments.cluster);
        client.origin = (*guess == Some(Guess::Http)).then(|| Arc::new(Origin::new(grpc.clone())));
        Ok(client)
    }
}

/// Parses a timeout in seconds: positive and at most a day.
pub fn seconds(text: &str) -> Result<Duration, String> {
    let allowed = || {
        format!("expected seconds, more than 0 and at most {TIMEOUT_SECONDS_MAX}, such as 5 or 0.5")
    };
    let seconds: f64 = text.parse().map_err(|_| allowed())?;
    // NaN fails both comparisons.
    if seconds > 0.0 && seconds <= TIMEOUT_SECONDS_MAX {
        Ok(Duration::from_secs_f64(seconds))
    } else {
        Err(allowed())
    }
}

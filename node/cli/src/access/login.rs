//! `kelp login` and `kelp logout`: save a user's password for later commands, and remove it.

use std::path::PathBuf;

use clap::Args;
use kelp_command::{Environment, Exit, Failure, files, terminal};
use kelp_server::ports::services::administration::{AccessRequest, UserInfo};

use super::request::send_and_identify;
use crate::base::output::printable;
use crate::base::saved_logins::{SavedLogin, SavedLogins};
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = "\
Checks the password, and saves it unencrypted with the path of --ca in a file that only you can
read: ~/.config/kelp/logins.json, or the one that KELP_LOGIN_FILE names. Later commands use the
login for these endpoints only, unless they are given another user or a certificate.

Examples:
  export KELP_ENDPOINTS=10.0.0.1:4800,10.0.0.2:4800,10.0.0.3:4800
  kelp login --ca ca.crt --user ann               asks for the password
  kelp status")]
pub(crate) struct LoginArgs {
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Contacts no node: the password stays valid. Exit code 1: no login was saved for these endpoints.

Examples:
  kelp logout --endpoints 10.0.0.1:4800
  kelp logout --all")]
pub(crate) struct LogoutArgs {
    /// Remove the logins for all endpoints
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(crate) fn log_in(args: LoginArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let path = path(context.environment)?;
    let mut logins = SavedLogins::read(&path)?;
    let target = args.client.resolve_without_saved(context)?;
    let Some(login) = target.login.clone() else {
        return Err(Failure::usage("say who logs in with --user NAME"));
    };
    let (_, cluster_id) = send_and_identify::<UserInfo>(&target, &AccessRequest::WhoAmI)?;
    let ca = target.ca.as_ref().map(|ca| {
        // Links stay unresolved, so that a replaced certificate is found.
        std::path::absolute(ca).map_err(|error| Failure::file(Exit::Usage, ca, &error))
    });
    let message = format!(
        "logged in as {} at {}; the password is saved in {}",
        printable(&login.user),
        target.endpoints.join(","),
        path.display()
    );
    logins.insert(SavedLogin {
        ca: ca.transpose()?,
        endpoints: target.endpoints,
        cluster_id,
        user: login.user,
        password: login.password,
    });
    logins.write(&path)?;
    terminal::message(message);
    Ok(Exit::Done)
}

pub(crate) fn log_out(args: &LogoutArgs, context: &Context<'_>) -> Result<Exit, Failure> {
    let path = path(context.environment)?;
    if args.all {
        files::remove(&path).map_err(|error| Failure::file(Exit::Refused, &path, &error))?;
        return Ok(Exit::Done);
    }
    let endpoints = args.client.endpoints(context)?;
    let mut logins = SavedLogins::read(&path)?;
    if !logins.remove(&endpoints) {
        let text = format!("no login is saved for {}", endpoints.join(","));
        return Err(Failure::negative(text).hint("see --endpoints and --all"));
    }
    logins.write(&path).map(|()| Exit::Done)
}

fn path(environment: Environment<'_>) -> Result<PathBuf, Failure> {
    SavedLogins::path(environment)
        .ok_or_else(|| Failure::usage("set HOME or KELP_LOGIN_FILE, to say where logins are saved"))
}

//! `kelp auth`: turns authentication on or off for the whole cluster.

use clap::{Args, Subcommand};
use kelp_command::{Exit, Failure};
use kelp_server::ports::services::administration::{AccessRequest, AuthInfo, Changed};
use serde::Serialize;

use super::request::send;
use crate::base::output::print;
use crate::base::{ClientArgs, Context};

#[derive(Debug, Args)]
#[command(after_help = "\
A new cluster is open: clients without a login (the user `default`) and client certificates that no
user names (`legacy`) have all rights. `enable` turns these two users off and closes their
connections. Add users for your clients first. The certificate `admin` and the certificates of the
nodes always remain administrators.

Examples:
  kelp user add ann --role admin --ask-password
  kelp auth enable
  kelp --certs /etc/kelp/certs auth disable       on the host of a node")]
pub(crate) struct AuthArgs {
    #[command(subcommand)]
    command: AuthCommand,
}

#[derive(Debug, Subcommand)]
enum AuthCommand {
    /// Demand a user's password or certificate from every client
    Enable(ClientArgs),
    /// Give all rights to clients without a user again
    Disable(ClientArgs),
    /// Show whether authentication is on; exit code 1 if it is not
    Status(ClientArgs),
}

/// The JSON of all three commands.
#[derive(Serialize)]
struct State {
    enabled: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    open_users: Option<Vec<String>>,
}

pub(crate) fn run(args: AuthArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let (client, on) = match args.command {
        AuthCommand::Enable(client) => (client, Some(true)),
        AuthCommand::Disable(client) => (client, Some(false)),
        AuthCommand::Status(client) => (client, None),
    };
    let target = client.resolve(context)?;
    let state = if let Some(on) = on {
        send::<Changed>(&target, &AccessRequest::SetAuth { on })?;
        State {
            enabled: on,
            open_users: None,
        }
    } else {
        let AuthInfo { open_users, .. } = send(&target, &AccessRequest::AuthStatus)?;
        State {
            enabled: open_users.is_empty(),
            open_users: Some(open_users),
        }
    };
    print(target.output, &state, || state.text())?;
    Ok(if on.is_none() && !state.enabled {
        Exit::Negative
    } else {
        Exit::Done
    })
}

impl State {
    fn text(&self) -> String {
        if self.enabled {
            return "authentication is on\n".to_owned();
        }
        let open_users = self.open_users.iter().flatten();
        let admitted = open_users.map(|name| match name.as_str() {
            "default" => "  the user default admits clients without a login\n",
            _ => "  the user legacy admits client certificates that no user names\n",
        });
        std::iter::once("authentication is off\n")
            .chain(admitted)
            .collect()
    }
}

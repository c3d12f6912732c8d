//! `kelp user`: lists and changes users.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use kelp_client::Login;
use kelp_command::{Exit, Failure, terminal};
use kelp_server::ports::services::administration::{AccessRequest, Changed, UserInfo};
use serde::Serialize;

use super::request::send;
use super::rules::{ALL_DATABASES, RightsArgs};
use crate::base::connection::Target;
use crate::base::login::{ask_password, read_password};
use crate::base::output::{print, print_json, printable, table};
use crate::base::{ClientArgs, Context, OutputFormat};

#[derive(Debug, Args)]
#[command(after_help = "\
Users apply to all ports. The cluster also admits clients without a login until `kelp auth enable`.

Examples:
  kelp user add app --role write --prefix app:
  kelp --certs admin user list                    as the built-in administrator")]
pub(crate) struct UserArgs {
    #[command(subcommand)]
    command: UserCommand,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// Create a user
    Add(AddArgs),
    /// Change the rights or certificates of a user, or turn it on or off
    Set(SetArgs),
    /// Replace, add or remove a password
    Passwd(PasswdArgs),
    /// Remove a user and close its connections
    Remove(NameArgs),
    /// List the users
    List(ClientArgs),
    /// Show one user
    Show(NameArgs),
    /// Show the user that this command connects as
    Whoami(ClientArgs),
}

#[derive(Debug, Args)]
struct NameArgs {
    /// Name of the user
    #[arg(value_name = "NAME")]
    name: String,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Prints a generated password, once, unless you give a password or a certificate. The roles read and
write cover all keys and channels unless you limit them. Exit code 1: the user exists.

Examples:
  kelp user add app --role write --prefix app: > app.password
  kelp user add shop --role write --database 1 --channel 'shop:*'
  kelp user add ann --role admin --ask-password
  kelp user add prometheus --role metrics
  kelp user add backup --role backup --certificate backup")]
struct AddArgs {
    /// If the user exists, give it these rights, and this password in place of its others
    #[arg(long, requires = "roles")]
    replace: bool,
    #[command(flatten)]
    rights: RightsArgs,
    #[command(flatten)]
    password: PasswordArgs,
    #[command(flatten)]
    user: NameArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
--role replaces all rights of the user, including its limits on keys, channels and databases.
--rules alone changes the rights that it has. New rights hold for the next request on every node.

Examples:
  kelp user set app --role read --prefix app:
  kelp user set app --rules '-flushall -flushdb'
  kelp user set app --off                         also closes its connections")]
struct SetArgs {
    #[command(flatten)]
    rights: RightsArgs,
    /// Stop this certificate from logging in as the user; may be repeated
    #[arg(long, value_name = "NAME")]
    remove_certificate: Vec<String>,
    /// Let the user log in
    #[arg(long, conflicts_with = "off")]
    on: bool,
    /// Stop the user from logging in
    #[arg(long)]
    off: bool,
    #[command(flatten)]
    user: NameArgs,
}

#[derive(Debug, Args)]
#[command(after_help = "\
Prints a generated password, once, unless you give one. Connections that used a removed password
are closed. To avoid downtime, add a password, update the clients, then remove the old one.

Examples:
  kelp user passwd ann --ask-password             replace all passwords
  kelp user passwd app --keep-old > app.password  add one
  kelp user passwd app --remove 1                 `kelp user show app` lists the numbers")]
struct PasswdArgs {
    #[command(flatten)]
    password: PasswordArgs,
    /// Keep the passwords that the user has
    #[arg(long)]
    keep_old: bool,
    /// Only remove the password with this number
    #[arg(long, value_name = "N", conflicts_with_all = ["keep_old", "PasswordArgs"])]
    remove: Option<u32>,
    #[command(flatten)]
    user: NameArgs,
}

#[derive(Debug, Args)]
#[group(multiple = false)]
struct PasswordArgs {
    /// Read the user's new password from this file; - is standard input
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
    /// Ask for the user's new password on the terminal
    #[arg(long)]
    ask_password: bool,
}

/// A request to create or change a user.
struct Edit {
    rules: Vec<String>,
    exists: bool,
    generate_password: bool,
}

/// The JSON of a change.
#[derive(Serialize)]
struct Outcome<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    password: Option<&'a str>,
}

pub(crate) fn run(args: UserArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let (edit, user) = match args.command {
        UserCommand::Add(args) if args.replace => return replace(args, context),
        UserCommand::Add(args) => (args.edit()?, args.user),
        UserCommand::Set(args) => (args.edit()?, args.user),
        UserCommand::Passwd(args) => (args.edit()?, args.user),
        UserCommand::Remove(NameArgs { name, client }) => {
            let request = AccessRequest::DeleteUser { name: name.clone() };
            let target = client.resolve(context)?;
            return change(&target, &name, &request, "removed");
        }
        UserCommand::List(client) => return list(&client.resolve(context)?),
        UserCommand::Show(NameArgs { name, client }) => {
            let target = client.resolve(context)?;
            return show(&target, &find(&target, &name)?);
        }
        UserCommand::Whoami(client) => {
            let target = client.resolve(context)?;
            return show(&target, &send(&target, &AccessRequest::WhoAmI)?);
        }
    };
    let request = AccessRequest::SetUser {
        name: user.name.clone(),
        rules: edit.rules,
        exists: Some(edit.exists),
        generate_password: edit.generate_password,
    };
    let done = if edit.exists { "changed" } else { "added" };
    let target = user.client.resolve(context)?;
    change(&target, &user.name, &request, done)
}

/// Makes a user as the arguments describe it. Its connections stay open if its password stays.
fn replace(args: AddArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let Edit {
        mut rules,
        generate_password,
        ..
    } = args.edit()?;
    if generate_password {
        return Err(Failure::usage(
            "--replace needs a password or a certificate",
        ));
    }
    let (name, target) = (args.user.name, args.user.client.resolve(context)?);
    let former = match find(&target, &name) {
        Ok(former) => Some(former),
        Err(failure) if failure.exit == Exit::Negative => None,
        Err(failure) => return Err(failure),
    };
    if let Some(former) = &former {
        let password = rules.iter().find_map(|rule| rule.strip_prefix('>'));
        let logs_in = |password: &str| {
            let (user, password) = (name.clone(), password.to_owned());
            let login = Some(Login { user, password });
            let target = Target {
                login,
                ..target.clone()
            };
            // Without an answer, a new password would close the user's connections for nothing.
            match send::<UserInfo>(&target, &AccessRequest::WhoAmI) {
                Err(failure) if failure.exit != Exit::Refused => Err(failure),
                answer => Ok(answer.is_ok()),
            }
        };
        let password = password.filter(|_| former.passwords.len() == 1);
        let is_kept = password.map(logs_in).transpose()? == Some(true);
        rules.retain(|rule| !(is_kept && rule.starts_with('>')));
        let dropped = former.certificates.iter();
        let dropped = dropped.filter(|own| !rules.contains(&format!("cert={own}")));
        let mut resets: Vec<_> = dropped.map(|own| format!("nocert={own}")).collect();
        resets.extend((!is_kept).then(|| "resetpass".to_owned()));
        rules.splice(..0, resets.into_iter().chain(args.rights.resets()));
    }
    let request = AccessRequest::SetUser {
        name: name.clone(),
        rules,
        exists: Some(former.is_some()),
        generate_password,
    };
    change(
        &target,
        &name,
        &request,
        former.map_or("added", |_| "changed"),
    )
}

impl AddArgs {
    fn edit(&self) -> Result<Edit, Failure> {
        let rights = self.rights.rules()?;
        let password = self.password.rule()?;
        let has_credential = |rule: &String| {
            let rule = rule.to_ascii_lowercase();
            rule.starts_with("cert=") || rule == "nopass"
        };
        Ok(Edit {
            generate_password: password.is_none() && !rights.iter().any(has_credential),
            rules: std::iter::once("on".to_owned())
                .chain(rights)
                .chain(password)
                .collect(),
            exists: false,
        })
    }
}

impl SetArgs {
    fn edit(&self) -> Result<Edit, Failure> {
        let removed = self.remove_certificate.iter();
        let mut rules = self.rights.resets();
        rules.extend(removed.map(|name| format!("nocert={name}")));
        rules.extend(self.rights.rules()?);
        rules.extend(self.on.then(|| "on".to_owned()));
        rules.extend(self.off.then(|| "off".to_owned()));
        if rules.is_empty() {
            let text = "nothing to change; --help shows what is possible";
            return Err(Failure::usage(text));
        }
        Ok(Edit {
            rules,
            exists: true,
            generate_password: false,
        })
    }
}

impl PasswdArgs {
    fn edit(&self) -> Result<Edit, Failure> {
        let password = self.password.rule()?;
        let removal = match self.remove {
            Some(number) => Some(format!("!{number}")),
            None => (!self.keep_old).then(|| "resetpass".to_owned()),
        };
        Ok(Edit {
            generate_password: password.is_none() && self.remove.is_none(),
            rules: removal.into_iter().chain(password).collect(),
            exists: true,
        })
    }
}

impl PasswordArgs {
    /// The rule that adds the given password.
    fn rule(&self) -> Result<Option<String>, Failure> {
        let password = match &self.new_password_file {
            Some(path) => read_password(path)?,
            None if self.ask_password => {
                let password = ask_password("new password")?;
                if ask_password("repeat it")? != password {
                    return Err(Failure::usage("the passwords differ; nothing was changed"));
                }
                password
            }
            None => return Ok(None),
        };
        Ok(Some(format!(">{password}")))
    }
}

/// Makes a change. Only a generated password goes to standard output, so that it can be redirected.
fn change(
    target: &Target,
    name: &str,
    request: &AccessRequest,
    done: &str,
) -> Result<Exit, Failure> {
    let Changed { password, .. } = send(target, request)?;
    let password = password.as_deref();
    let printed = match target.output {
        OutputFormat::Json => print_json(&Outcome { name, password }),
        OutputFormat::Raw => terminal::data(password.unwrap_or_default().as_bytes()),
        OutputFormat::Table => {
            let note = password.map_or("", |_| "; its password is shown only this once");
            terminal::message(format!("{done} the user {}{note}", printable(name)));
            password.map_or(Ok(()), terminal::line)
        }
    };
    match printed {
        Err(_) if password.is_some() => Err(Failure::usage(format!(
            "{done} the user, but cannot write its password to standard output; `kelp user passwd` \
             makes another"
        ))),
        printed => printed.map(|()| Exit::Done),
    }
}

fn page(target: &Target, from: String) -> Result<Vec<UserInfo>, Failure> {
    send(target, &AccessRequest::ListUsers { from })
}

fn find(target: &Target, name: &str) -> Result<UserInfo, Failure> {
    let first = page(target, name.to_owned())?.into_iter().next();
    first.filter(|user| user.name == name).ok_or_else(|| {
        let text = format!("no user is named '{}'", printable(name));
        Failure::negative(text)
    })
}

fn list(target: &Target) -> Result<Exit, Failure> {
    let mut users: Vec<UserInfo> = Vec::new();
    loop {
        let after_last = users.last().map(|last| format!("{}\0", last.name));
        let page = page(target, after_last.unwrap_or_default())?;
        if page.is_empty() {
            break;
        }
        users.extend(page);
    }
    print(target.output, &users, || {
        let header = FIELDS.map(str::to_ascii_uppercase);
        table(std::iter::once(header).chain(users.iter().map(cells)))
    })
}

fn show(target: &Target, user: &UserInfo) -> Result<Exit, Failure> {
    if target.output == OutputFormat::Raw {
        return terminal::line(&user.name).map(|()| Exit::Done);
    }
    print(target.output, user, || {
        let rows = FIELDS.into_iter().zip(cells(user));
        table(rows.map(|(field, cell)| [field.to_owned(), cell]))
    })
}

const FIELDS: [&str; 8] = [
    "name",
    "state",
    "passwords",
    "certificates",
    "keys",
    "channels",
    "databases",
    "commands",
];

fn cells(user: &UserInfo) -> [String; 8] {
    let words = |words: &[String]| match words {
        [] => "-".to_owned(),
        _ => words.join(" "),
    };
    let numbers: Vec<_> = user.passwords.iter().map(u32::to_string).collect();
    [
        user.name.clone(),
        if user.on { "on" } else { "off" }.to_owned(),
        if user.nopass {
            "nopass".to_owned()
        } else {
            words(&numbers)
        },
        words(&user.certificates),
        words(&user.keys),
        user.channels.as_deref().map_or("&*".to_owned(), words),
        user.databases
            .as_deref()
            .unwrap_or(ALL_DATABASES)
            .to_owned(),
        [std::slice::from_ref(&user.commands), &user.selectors]
            .concat()
            .join(" "),
    ]
}

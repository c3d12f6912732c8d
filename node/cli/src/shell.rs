//! `kelp shell`: runs the client commands from a prompt or from piped lines, with one login.
//!
//! A line is parsed and run by the same code as a command line, in this process. Each command
//! opens its own connection, so none is stale after a failover (docs/adr/0034).

mod commands;
mod completion;
mod discovery;
pub(crate) mod history;
mod input;
mod prompt;

use std::ffi::{OsStr, OsString};
use std::io::{self, IsTerminal};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::Path;

use clap::{Args, FromArgMatches};
use history::History;
use input::{Input, Line, LineKind, Script};
use kelp_command::mode::Mode;
use kelp_command::{Environment, Exit, Failure, block_on, interruption, progress, terminal, words};
use prompt::Prompt;

use super::base::connection::Target;
use super::base::{ClientArgs, Context};
use super::dashes::{self, ParseError};
use super::data::redis;
use super::{Cli, Command, command, dispatch, refuse, report};

#[derive(Debug, Args)]
#[command(after_help = "\
Type the client commands without `kelp`; `help` lists them. Tab completes commands, flags and keys.
Ctrl-C cancels the line or the running command, and Ctrl-D exits. With piped input the exit code
is the highest of all lines.

Examples:
  kelp shell
  kelp shell --endpoints 10.0.0.1:4800 --ca ca.crt --user ann
  kelp shell --stop-on-error < commands.txt")]
pub(super) struct ShellArgs {
    /// The database to start in; `use N` changes it
    #[arg(long, value_name = "N", default_value_t = 0)]
    database: u8,
    /// With piped input, stop at the first line whose exit code is not 0
    #[arg(long)]
    stop_on_error: bool,
    /// Neither read nor write the history file [env: KELP_HISTORY_FILE names that file]
    #[arg(long)]
    #[expect(clippy::doc_markdown, reason = "this comment is the help text")]
    no_history: bool,
    /// Use only the given endpoints, not the other members
    #[arg(long)]
    no_discovery: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) fn run(args: ShellArgs, context: Context<'_>) -> Result<Exit, Failure> {
    let environment = context.environment;
    let mut target = args.client.resolve(context)?;
    target.database = args.database;
    let is_prompt = io::stdin().is_terminal();
    match block_on(discovery::connect(&target, !args.no_discovery)) {
        Ok(found) => target = found,
        // The user may be about to start the cluster.
        Err(failure) if is_prompt && failure.exit == Exit::Unavailable => {
            terminal::message(failure);
        }
        Err(failure) => return Err(failure),
    }
    let mut shell = Shell {
        target,
        grammar: command(),
        environment,
    };
    if !is_prompt {
        Mode::Script.enter();
        return shell.run_all(&mut Script::open()?, args.stop_on_error);
    }
    Mode::Prompt.enter();
    // Not first during a completion: the editor would remove the handler with its own.
    interruption::prepare_command()?;
    let path = History::path(environment).filter(|_| !args.no_history);
    let mut prompt = Prompt::open(path.as_deref(), &shell.target)?;
    terminal::message(format!("using {}", shell.target.endpoints.join(",")));
    terminal::message("`help` lists the commands, Tab completes, Ctrl-D exits");
    shell.run_all(&mut prompt, false).map(|_| Exit::Done)
}

struct Shell<'a> {
    /// The connection options of all commands, with the current database.
    target: Target,
    grammar: clap::Command,
    environment: Environment<'a>,
}

/// What a line asks for.
enum Request {
    Nothing,
    Exit,
    Help,
    Use(u8),
    /// A client command with its name.
    Run(String, Box<Cli>),
    /// A usage error, or the help of a command.
    Refused(ParseError),
}

impl Shell<'_> {
    /// Runs lines until the input ends, and returns their highest exit code.
    fn run_all(&mut self, input: &mut dyn Input, stops_on_error: bool) -> Result<Exit, Failure> {
        let mut highest = Exit::Done;
        loop {
            let line = match input.read(LineKind::Command, &self.target)? {
                Line::Text(line) => line,
                Line::Cancelled => continue,
                Line::End => return Ok(highest),
            };
            let request = self.parse(&line);
            let is_valid = !matches!(request, Err(_) | Ok(Request::Refused(_)));
            input.remember(&line, is_valid);
            let exit = match request {
                Ok(Request::Exit) => return Ok(highest),
                request => request.and_then(|request| self.execute(request, input)),
            };
            let exit = exit.unwrap_or_else(report);
            highest = highest.max(exit);
            // Later lines must not run outside their batch, or in another database.
            let spoils_rest =
                !is_valid && exit != Exit::Done && commands::governs_later_lines(&line);
            if spoils_rest || exit == Exit::Interrupted || stops_on_error && exit != Exit::Done {
                input.skip_rest();
            }
        }
    }

    fn parse(&self, line: &[u8]) -> Result<Request, Failure> {
        let mut words = words::split(line).map_err(|error| Failure::usage(error.to_string()))?;
        // The examples in the help start with the program's name.
        if words.first().is_some_and(|first| first == b"kelp") {
            words.remove(0);
        }
        let texts: Vec<_> = words.iter().take(3).map(Vec::as_slice).collect();
        match texts[..] {
            [] => return Ok(Request::Nothing),
            [b"exit" | b"quit"] => return Ok(Request::Exit),
            [b"help" | b"?" | b"--help" | b"-h"] | [b"help", b"use" | b"exit" | b"help"] => {
                return Ok(Request::Help);
            }
            [b"use", ref rest @ ..] => return database(rest).map(Request::Use),
            [name, ref rest @ ..] if name.eq_ignore_ascii_case(b"select") => {
                return database(rest).map(Request::Use);
            }
            [name, ..] if name.eq_ignore_ascii_case(b"info") => {
                terminal::message("this is `status`: the sections of INFO are on the Redis port");
                return self.parse(b"status");
            }
            [name, ..] => commands::check_allowed(&String::from_utf8_lossy(name))?,
        }
        let is_own = self
            .grammar
            .find_subcommand(OsStr::from_bytes(&words[0]))
            .is_some();
        let is_shadowed = redis::is_shadowed(&words);
        if is_shadowed && words[0] == b"scan" {
            terminal::message("this is Redis' SCAN: for the next page, type it in capitals");
        }
        if is_shadowed || !is_own && redis::is_command(&words) {
            words.splice(..0, ["redis", "--"].map(Vec::from));
        }
        let arguments = words.into_iter().map(OsString::from_vec);
        let arguments: Vec<_> = ["kelp".into()].into_iter().chain(arguments).collect();
        let matches = match dashes::parse(&self.grammar, &arguments) {
            Ok(matches) => matches,
            Err(refusal) => return Ok(Request::Refused(refusal)),
        };
        // Options may come before the name.
        let name = matches.subcommand_name().unwrap_or_default();
        commands::check_allowed(name)?;
        Ok(match Cli::from_arg_matches(&matches) {
            Ok(cli) => Request::Run(name.to_owned(), Box::new(cli)),
            Err(error) => Request::Refused(error.into()),
        })
    }

    fn execute(&mut self, request: Request, input: &mut dyn Input) -> Result<Exit, Failure> {
        match request {
            Request::Nothing | Request::Exit => {}
            Request::Help => terminal::data(commands::help(&self.grammar).as_bytes())?,
            Request::Use(database) => self.target.database = database,
            Request::Run(name, cli) => return self.run_command(&name, *cli, input),
            Request::Refused(refusal) => return Ok(refuse(&refusal)),
        }
        Ok(Exit::Done)
    }

    fn run_command(
        &self,
        name: &str,
        mut cli: Cli,
        input: &mut dyn Input,
    ) -> Result<Exit, Failure> {
        commands::check_database(name, self.target.database)?;
        let block = match &mut cli.command {
            Command::Batch(args) => Some((&args.file, &mut args.lines)),
            Command::Txn(args) => Some((&args.file, &mut args.lines)),
            _ => None,
        };
        if let Some((_, lines)) = block.filter(|(file, _)| *file == Path::new("-")) {
            *lines = Some(input::read_block(input, &self.target)?);
        }
        interruption::prepare_command()?;
        let cli = Cli {
            client: cli.client.in_shell(self.target.clone()),
            ..cli
        };
        let ended = dispatch(cli, self.environment);
        progress::erase_shown();
        ended.map_err(|failure| {
            if failure.exit != Exit::Interrupted {
                return failure;
            }
            // The terminal has echoed ^C.
            terminal::end_line();
            // Other messages say how far the command came.
            if commands::may_change(name) && failure == interruption::interrupted() {
                failure.hint("a change that was already sent may still be executed")
            } else {
                failure
            }
        })
    }
}

fn database(words: &[&[u8]]) -> Result<u8, Failure> {
    let number = match words {
        [word] => str::from_utf8(word).ok().and_then(|text| text.parse().ok()),
        _ => None,
    };
    number.ok_or_else(|| Failure::usage("give the number of a database, 0 to 255, as in `use 1`"))
}

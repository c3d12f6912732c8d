//! `kelp start`: arguments of one node, made from the table of options.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};
use kelp_admin::config::layers::{Layers, Merged};
use kelp_admin::config::options::{OPTIONS, Shape};
use kelp_admin::config::variables;
use kelp_command::{Environment, Exit, Failure};
use kelp_server::config::NodeSettings;
use kelp_server::process;
use kelp_transfer::text;

/// Far above any configuration that a person writes.
const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// The options of a node, as flags: shared by `start` and `config`.
#[derive(Clone, Debug, Default)]
pub(crate) struct OptionArgs {
    config: Option<PathBuf>,
    flags: BTreeMap<&'static str, String>,
}

/// `kelp start`.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct StartArgs {
    #[command(flatten)]
    options: OptionArgs,
    /// Exit when standard input closes or this parent process exits; used by `kelp dev`
    #[arg(long, value_name = "PID", hide = true)]
    parent: Option<u32>,
}

const EXAMPLES: &str = "\
Precedence: flags, KELP_* variables, the TOML file, defaults. `kelp config show` prints each
value with its origin. A DURATION needs units, as in 500ms or 1h30m. On SIGTERM the node
transfers leadership, finishes requests in flight and exits.

The first start on an empty directory needs --join or --member; later starts do not. Each node
must listen on the addresses that the member list gives for it.

Examples (certificates first: `kelp certs --help`); on 10.0.0.1, one of three hosts:
  kelp start --dir /var/lib/kelp --certs /etc/kelp/certs \\
      --client 10.0.0.1:4800 --peer 10.0.0.1:4801 --http 10.0.0.1:4802 \\
      --join 10.0.0.1:4801,10.0.0.2:4801,10.0.0.3:4801
A cluster of one on this machine:
  kelp start --dir data --certs n1 --join 127.0.0.1:4801
Everything from a file:
  KELP_LOG_FORMAT=json kelp start --config /etc/kelp/kelp.toml";

impl OptionArgs {
    /// Merges all layers.
    ///
    /// # Errors
    /// `Usage`, listing every error in the configuration file.
    pub(crate) fn merge(&self, environment: Environment<'_>) -> Result<Merged, Failure> {
        let mut layers = Layers::with_flags(self.flags.clone());
        layers.add_environment(environment);
        let path = self.config.clone().or_else(|| {
            environment("KELP_CONFIG")
                .filter(|text| !text.is_empty())
                .map(PathBuf::from)
        });
        if let Some(path) = path {
            let mut text = String::from_utf8(text::read(&path, CONFIG_BYTES_MAX)?)
                .map_err(|_| Failure::unusable(&path, "not UTF-8"))?;
            if !text.contains('\n') {
                text = text.replace('\r', "\n");
            }
            let faults = layers.add_file(&path, &text);
            if !faults.is_empty() {
                return Err(Failure::usage(faults.join("; ")));
            }
        }
        let mut merged = layers.merge();
        let expanded = merged.expand_home(environment("HOME").as_deref());
        expanded.map_err(Failure::usage)?;
        Ok(merged)
    }
}

impl Args for OptionArgs {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(value_parser!(PathBuf))
            .help("TOML file with any of these options, `-` written as `_` [env: KELP_CONFIG]");
        OPTIONS.iter().fold(command.arg(config), |command, spec| {
            let default = spec
                .default
                .map_or_default(|default| format!(" [default: {default}]"));
            let arg = Arg::new(spec.name)
                .long(spec.name)
                .value_name(spec.value)
                .help(format!("{}{default} [env: {}]", spec.help, spec.variable()));
            command.arg(match spec.shape {
                // The last one counts, so a script can add to a command that `kelp` has printed.
                Shape::Single => arg.action(ArgAction::Set).overrides_with(spec.name),
                Shape::List(_) => arg.action(ArgAction::Append),
                Shape::Switch => arg
                    .action(ArgAction::Set)
                    .overrides_with(spec.name)
                    .num_args(0..=1)
                    .require_equals(true)
                    .default_missing_value("true"),
            })
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for OptionArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::default();
        args.update_from_arg_matches(matches)?;
        Ok(args)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.config = matches.get_one::<PathBuf>("config").cloned();
        for spec in OPTIONS {
            let separator = match spec.shape {
                Shape::List(separator) => separator.to_string(),
                Shape::Single | Shape::Switch => String::new(),
            };
            let given = matches
                .try_get_many::<String>(spec.name)
                .map_err(|error| clap::Error::raw(ErrorKind::InvalidValue, error.to_string()))?;
            if let Some(texts) = given {
                let texts: Vec<&str> = texts.map(String::as_str).collect();
                self.flags.insert(spec.name, texts.join(&separator));
            }
        }
        Ok(())
    }
}

/// Merges and checks the options, or lists everything that is wrong with them.
pub(crate) fn settings(
    options: &OptionArgs,
    environment: Environment<'_>,
) -> Result<NodeSettings, Failure> {
    let merged = options.merge(environment)?;
    let (checked, misspelt) = (NodeSettings::check(&merged), variables::misspelt());
    match checked {
        Ok(settings) if misspelt.is_empty() => Ok(settings),
        Ok(_) => Err(Failure::usage(misspelt.join("; "))),
        Err(problems) => {
            let failure = Failure::usage(problems.to_string());
            Err(misspelt.iter().fold(failure, Failure::hint))
        }
    }
}

pub(crate) fn run(args: &StartArgs, environment: Environment<'_>) -> Result<Exit, Failure> {
    let settings = settings(&args.options, environment)?;
    process::run(&settings, args.parent, kelp_console::open)
}

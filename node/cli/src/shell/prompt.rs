//! The shell's input on a terminal: the line editor, with its history and completion.

use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::path::Path;

use kelp_command::{Failure, terminal};
use rustyline::error::ReadlineError;
use rustyline::history::MemHistory;
use rustyline::{Behavior, CompletionType, Config, Editor};

use super::completion::Completion;
use super::history::{self, History, Retention};
use super::input::{Input, Line, LineKind};
use crate::base::connection::Target;

pub(super) struct Prompt {
    editor: Editor<Completion, MemHistory>,
    /// `None` if lines are not saved.
    history: Option<History>,
    /// The remaining lines of a paste.
    pasted: VecDeque<String>,
}

impl Prompt {
    pub(super) fn open(history_path: Option<&Path>, target: &Target) -> Result<Self, Failure> {
        // With redirected output, the prompt still belongs on the terminal.
        let behavior = if io::stdout().is_terminal() {
            Behavior::Stdio
        } else {
            Behavior::PreferTerm
        };
        let config = Config::builder()
            .behavior(behavior)
            .completion_type(CompletionType::List)
            .completion_show_all_if_ambiguous(true)
            // Completion bounds its lists.
            .completion_prompt_limit(usize::MAX)
            .max_history_size(history::LINES_MAX);
        let config = config.map_err(|error| unusable(&error))?.build();
        let lines = MemHistory::with_config(&config);
        let mut editor = Editor::with_history(config, lines).map_err(|error| unusable(&error))?;
        editor.set_helper(Some(Completion::new(target.clone())));
        let mut history = None;
        match history_path.map(History::open).transpose() {
            Ok(None) => {}
            Ok(Some((opened, lines))) => {
                for line in lines {
                    let added = editor.add_history_entry(line);
                    added.map_err(|error| unusable(&error))?;
                }
                history = Some(opened);
            }
            Err(failure) => report_unsaved(failure),
        }
        Ok(Self {
            editor,
            history,
            pasted: VecDeque::new(),
        })
    }
}

impl Input for Prompt {
    fn read(&mut self, kind: LineKind, target: &Target) -> Result<Line, Failure> {
        if self.pasted.is_empty() {
            if let Some(completion) = self.editor.helper_mut() {
                completion.prepare(kind, target.database);
            }
            let prompt = match (kind, target.database) {
                (LineKind::Block, _) => "(until end)> ".to_owned(),
                (LineKind::Command, 0) => "kelp> ".to_owned(),
                (LineKind::Command, database) => format!("kelp[{database}]> "),
            };
            match self.editor.readline(&prompt) {
                Ok(text) => self.pasted.extend(text.lines().map(str::to_owned)),
                Err(ReadlineError::Interrupted | ReadlineError::Signal(_)) => {
                    return Ok(Line::Cancelled);
                }
                Err(ReadlineError::Eof) => return Ok(Line::End),
                Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                    terminal::message("the input is not UTF-8; write other bytes as \\xHH");
                    return Ok(Line::Cancelled);
                }
                Err(error) => return Err(unusable(&error)),
            }
        }
        let line = self.pasted.pop_front().unwrap_or_default();
        Ok(Line::Text(line.into_bytes()))
    }

    fn remember(&mut self, line: &[u8], is_valid: bool) {
        let line = String::from_utf8_lossy(line);
        let keep = Retention::of(&line, is_valid);
        if keep == Retention::Nowhere {
            return;
        }
        // The editor does not add a repetition of the last line.
        let is_new = matches!(self.editor.add_history_entry(&*line), Ok(true));
        if let Some(history) = &self.history
            && is_new
            && keep == Retention::File
            && let Err(failure) = history.add(&line)
        {
            report_unsaved(failure);
            self.history = None;
        }
    }

    fn skip_rest(&mut self) {
        if !self.pasted.is_empty() {
            terminal::message("the rest of the pasted lines was not run");
        }
        self.pasted.clear();
    }
}

fn report_unsaved(failure: Failure) {
    terminal::message(failure.hint("the history is not saved"));
}

fn unusable(error: &ReadlineError) -> Failure {
    Failure::refused(format!("cannot use the terminal: {error}"))
}

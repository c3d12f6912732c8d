//! Resolves names to local variables during parsing, and records which ones closures capture.

use std::collections::BTreeMap;

use super::tree::{Expression, Function, Name, Variable, VariableId};
use super::{Failure, Result};

/// Local variables in scope in one function, as in Lua 5.1.
const LOCALS_MAX: usize = 200;
/// Captured variables of one function, as in Lua 5.1.
const UPVALUES_MAX: usize = 60;

#[derive(Default)]
pub(super) struct Scopes {
    pub(super) variables: Vec<Variable>,
    /// The variables in scope under each name, the innermost last.
    visible: BTreeMap<Name, Vec<VariableId>>,
    functions: Vec<OpenFunction>,
}

/// A function whose end the parser has not reached.
#[derive(Default)]
pub(super) struct OpenFunction {
    pub(super) tree: Box<Function>,
    pub(super) locals: Vec<VariableId>,
    pub(super) loop_depth: usize,
}

impl Scopes {
    pub(super) fn current(&mut self) -> &mut OpenFunction {
        self.functions
            .last_mut()
            .expect("the main function is open")
    }

    pub(super) fn open_function(&mut self, line: u32) {
        self.functions.push(OpenFunction::default());
        self.current().tree.line = line;
    }

    #[expect(
        clippy::unnecessary_box_returns,
        reason = "it keeps the recursive frames of the parser small"
    )]
    pub(super) fn close_function(&mut self) -> Box<Function> {
        self.close_block(0);
        self.functions.pop().expect("the function was opened").tree
    }

    /// Ends the scope of all but the first `local_count` variables of the function.
    pub(super) fn close_block(&mut self, local_count: usize) {
        for id in self.current().locals.split_off(local_count) {
            self.visible
                .get_mut(&self.variables[id].name)
                .and_then(Vec::pop);
        }
    }

    pub(super) fn declare(&mut self, name: Name, line: u32) -> Result<VariableId> {
        let id = self.variables.len();
        let function = self.current();
        if function.locals.len() == LOCALS_MAX {
            let tree = &function.tree;
            return Err(too_many(tree, LOCALS_MAX, "local variables", line));
        }
        function.locals.push(id);
        self.visible.entry(name.clone()).or_default().push(id);
        self.variables.push(Variable {
            name,
            level: self.functions.len(),
            is_captured: false,
            is_used: false,
        });
        Ok(id)
    }

    pub(super) fn resolve(&mut self, name: Name, line: u32) -> Result<Expression> {
        let Some(&id) = self.visible.get(&name).and_then(|ids| ids.last()) else {
            return Ok(Expression::Global(name, line));
        };
        let variable = &mut self.variables[id];
        variable.is_used = true;
        // Each function between the use and the declaration passes the variable on. From the inside
        // out, the first that has it already shows that the others do.
        for OpenFunction { tree, .. } in self.functions[variable.level..].iter_mut().rev() {
            variable.is_captured = true;
            if tree.upvalues.contains(&id) {
                break;
            }
            if tree.upvalues.len() == UPVALUES_MAX {
                return Err(too_many(tree, UPVALUES_MAX, "upvalues", line));
            }
            tree.upvalues.push(id);
        }
        Ok(Expression::Variable(id))
    }
}

fn too_many(function: &Function, limit: usize, what: &str, line: u32) -> Failure {
    let subject = match function.line {
        0 => "main function".into(),
        start => format!("function at line {start}"),
    };
    Failure::new(line, format!("{subject} has more than {limit} {what}"))
}

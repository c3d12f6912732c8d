//! Runs the target that `KELP_FUZZ_TARGET` names. If `KELP_FUZZ_CORPUS` names a folder, the
//! target's seeds are written there before libFuzzer reads it.

#![no_main]
#![expect(
    clippy::disallowed_methods,
    reason = "libFuzzer and its macro use real files"
)]

use std::path::Path;
use std::sync::LazyLock;
use std::{env, fs};

use kelp_fuzz::Target;
use libfuzzer_sys::fuzz_target;

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = env::var("KELP_FUZZ_TARGET").expect("KELP_FUZZ_TARGET names the target");
    Target::find(&name).unwrap_or_else(|| panic!("there is no target {name}"))
});

fuzz_target!(init: write_seeds(), |bytes: &[u8]| (TARGET.run)(bytes));

fn write_seeds() {
    let Some(corpus) = env::var_os("KELP_FUZZ_CORPUS") else {
        return;
    };
    for (number, input) in TARGET.inputs().iter().enumerate() {
        let path = Path::new(&corpus).join(format!("seed-{number}"));
        fs::write(path, input).expect("the corpus is a writable folder");
    }
}

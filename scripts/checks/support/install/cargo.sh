# shellcheck shell=bash disable=SC2154 # scripts/checks/install sets the variables.
# Installs Kelp with `cargo install`, from this clone and from a git URL, and runs `program` with each as the user nobody.
# The second also runs `kelp verify`.
#
# The first takes the build of the profile `dist` as it is. The second compiles the last commit's own crates without
# optimisation, and takes the other crates from the debug build.

# .ci/release sets it for the planted bugs. With it, Cargo would build everything again, and not as users do.
unset RUSTC_WORKSPACE_WRAPPER

# A fixed path, because Cargo keeps a copy of each URL.
readonly copy=$PWD/target/check-install target=$PWD/target
rm -rf "$copy"
mkdir -p "$copy"/{kelp,empty}
trap 'rm -rf "$copy"' EXIT
cp scripts/checks/support/install/program "$work/"

# as_plain_user INSTALLATION COMMAND...
as_plain_user() {
    chmod -R a+rX "$work"
    setpriv --reuid nobody --regid nogroup --clear-groups env -i --chdir "$work" PATH="$work/$1/bin:/usr/bin:/bin" "${@:2}"
}

PATH=$work/path/bin:$PATH cargo install --quiet --locked --path node --root "$work/path" --profile dist
as_plain_user path ./program

# A new repository, because Cargo cannot fetch from a shallow clone.
git archive HEAD | tar --extract --directory "$copy/kelp"
git -C "$copy/kelp" init --quiet
git -C "$copy/kelp" add --all --force
git -C "$copy/kelp" -c user.name=check -c user.email=check@example.org -c commit.gpgsign=false commit --quiet -m check
cd "$copy/empty" || exit
# Without debug information these crates also get other file names than those of the clone, and do not replace them.
PATH=$work/git/bin:$PATH cargo install --quiet --locked --git "file://$copy/kelp" kelp --root "$work/git" \
    --target-dir "$target" --debug --config profile.dev.debug=false --config profile.dev.package.kelp-storage.opt-level=0
# The next build links the clone's own program there again.
rm "$target/debug/kelp" 2>/dev/null || true
as_plain_user git ./program
# The rate suits a program without optimisation.
as_plain_user git kelp verify --rate 300

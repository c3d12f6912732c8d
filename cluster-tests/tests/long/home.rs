//! `~` in the paths of a configuration file.

use std::fs;

use crate::driver::program;

#[test]
fn a_tilde_is_the_home_directory_unless_a_folder_of_that_name_has_data() {
    let kelp = program().with_variables(&[("HOME", "/ann")]);
    let settings = "dir = '~/data'\ncerts = 'n1'\njoin = ['127.0.0.1:4801']\nlog = 'eror'\n";
    fs::write(kelp.path("kelp.toml"), settings).unwrap();
    let (show, check) = (
        "config show --config kelp.toml",
        "config check --config kelp.toml",
    );
    fs::create_dir_all(kelp.path("~/data")).unwrap();
    kelp.check(show, 0, " /ann/data ");
    let said = kelp.check(check, 0, "'eror' is no level").text();
    assert!(!said.contains("home directory"), "{said}");
    kelp.check(
        &format!("{check} --certs ~bob/n1"),
        2,
        "only ~/ is expanded",
    );
    let homeless = kelp.with_variables(&[("HOME", "")]);
    homeless.check(check, 2, "dir: HOME is not set");

    fs::write(kelp.path("~/data/IDENTITY"), "").unwrap();
    kelp.check(show, 0, " ~/data ");
    kelp.check(check, 0, "not the home directory");
}

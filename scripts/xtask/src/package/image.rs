//! The container image, written without a container engine or a base image.
//!
//! Its one layer has the program and this machine's C library. The archive is an OCI image layout
//! that also has Docker's `manifest.json`, as `docker save` writes it.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::program::LIBRARY_PACKAGES;
use super::tree::Tree;
use super::{Release, VERSION, contents};
use crate::command::output;

/// The user and group of `deploy/container/image.json`.
const USER: u32 = 65532;
/// The data folder. A new volume takes over its owner.
const DATA: &str = "var/lib/kelp";
const MEDIA: &str = "application/vnd.oci.image";

/// Builds the image archive and returns its name.
pub(super) fn build(release: &Release) -> Result<String> {
    let layout = Tree::create(release.staging.join("image"))?;
    let (layer, layer_path) = add_blob(&layout, "layer.v1.tar", &layer(release)?)?;

    let settings = fs::read(release.root.join("deploy/container/image.json"))?;
    let mut settings: Value = serde_json::from_slice(&settings).context("image.json")?;
    settings["Labels"]["org.opencontainers.image.version"] = VERSION.into();
    let created = release.date("+%FT%TZ")?;
    let config = json!({
        "architecture": "amd64",
        "os": "linux",
        "created": created,
        "config": settings,
        "rootfs": { "type": "layers", "diff_ids": [layer["digest"]] },
        "history": [{ "created": created, "created_by": "cargo xtask package" }],
    });
    let (config, config_path) = add_blob(&layout, "config.v1+json", &serde_json::to_vec(&config)?)?;

    let manifest = serde_json::to_vec(&json!({
        "schemaVersion": 2,
        "mediaType": format!("{MEDIA}.manifest.v1+json"),
        "config": config,
        "layers": [layer],
    }))?;
    let (mut manifest, _) = add_blob(&layout, "manifest.v1+json", &manifest)?;
    let tag = format!("kelp:{VERSION}");
    manifest["annotations"] = json!({
        "org.opencontainers.image.ref.name": VERSION,
        // Docker with containerd's image store takes the name from here, in its full form.
        "io.containerd.image.name": format!("docker.io/library/{tag}"),
    });
    let index = json!({ "schemaVersion": 2, "manifests": [manifest] });
    layout.write("index.json", index.to_string())?;
    layout.write("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    let docker = json!([{ "Config": config_path, "RepoTags": [tag], "Layers": [layer_path] }]);
    layout.write("manifest.json", docker.to_string())?;

    let name = format!("kelp-{VERSION}-x86_64-image.tar.gz");
    let members = ["blobs", "index.json", "manifest.json", "oci-layout"];
    layout.pack(release, &release.out.join(&name), &members)?;
    Ok(name)
}

/// The file system of the image, as an uncompressed archive.
fn layer(release: &Release) -> Result<Vec<u8>> {
    let tree = Tree::create(release.staging.join("layer"))?;
    contents::add_program(release, &tree.below("usr/local")?)?;
    add_libraries(release, &tree)?;
    let users = format!("root:x:0:0::/:\nkelp:x:{USER}:{USER}::/{DATA}:\n");
    tree.write("etc/passwd", users)?;
    tree.write("etc/group", format!("root:x:0:\nkelp:x:{USER}:\n"))?;
    tree.write("etc/nsswitch.conf", "hosts: files dns\n")?;
    tree.below("var/lib")?;
    for folder in ["tmp", "var/tmp"] {
        tree.below(folder)?.set_mode("", 0o1777)?;
    }
    let file = release.staging.join("layer.tar");
    let mut tar = tree.tar(release, 0);
    output(tar.args(["--create", "--file"]).arg(&file).arg("."))?;
    tree.below(DATA)?;
    let mut tar = tree.tar(release, USER);
    tar.args(["--append", "--file"]);
    output(tar.arg(&file).arg(format!("./{DATA}")))?;
    Ok(fs::read(file)?)
}

/// Adds the shared libraries, their licences, and the package records that scanners read.
fn add_libraries(release: &Release, tree: &Tree) -> Result<()> {
    for library in release.program.libraries()? {
        tree.copy_program(library.trim_start_matches('/'), &library)?;
    }
    let copy = |path: &str| tree.copy(path, Path::new("/").join(path));
    for package in LIBRARY_PACKAGES {
        let mut query = Command::new("dpkg-query");
        let status = output(query.arg("--status").arg(format!("{package}:amd64")))
            .context("the image takes its C library from a Debian or Ubuntu system")?;
        tree.write(format!("var/lib/dpkg/status.d/{package}"), status)?;
        copy(&format!("usr/share/doc/{package}/copyright"))?;
    }
    copy("usr/share/common-licenses")?;
    copy("etc/os-release")
}

/// Stores `bytes` under their digest. Returns their descriptor and their path in the layout.
fn add_blob(layout: &Tree, kind: &str, bytes: &[u8]) -> Result<(Value, String)> {
    layout.write("blobs/sha256/new", bytes)?;
    let blobs = layout.root().join("blobs/sha256");
    let line = output(Command::new("sha256sum").arg("new").current_dir(&blobs))?;
    let (digest, _) = line.split_once(' ').context("sha256sum printed no sum")?;
    fs::rename(blobs.join("new"), blobs.join(digest))?;
    let descriptor = json!({
        "mediaType": format!("{MEDIA}.{kind}"),
        "digest": format!("sha256:{digest}"),
        "size": bytes.len(),
    });
    Ok((descriptor, format!("blobs/sha256/{digest}")))
}

//! The image that members run: a named one, or one that is built on the spot from an etcd binary of this machine.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use testcontainers::core::WaitFor;
use testcontainers::core::wait::ExitWaitStrategy;
use testcontainers::runners::{AsyncBuilder, AsyncRunner};
use testcontainers::{GenericBuildableImage, GenericImage, ImageExt, TestcontainersError};
use ticketcd_history::io_reason;

use super::remains::{OWNER, RUN, labels, owner};
use super::{EngineError, failed};
use crate::release::{EtcdBinary, Reported, known_bad};

/// How every ELF file begins.
const ELF: [u8; 4] = *b"\x7fELF";

/// The name of images that are built here; each run has a tag of its own.
const NAME: &str = "ticketcd-etcd";

/// Where etcd is in an image that is built here. It is on the engine's default `PATH`, as in the images of the etcd project.
const ETCD: &str = "/usr/local/bin/etcd";

/// An image that contains etcd, as a reference: `NAME:TAG`.
pub(super) fn named(reference: &str) -> GenericImage {
    // A colon before the last slash belongs to the port of a registry.
    let (name, tag) = match reference.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => (name, tag),
        _ => (reference, "latest"),
    };
    GenericImage::new(name, tag)
}

/// The etcd of an image, as it reports itself. The engine pulls the image if it does not have it.
///
/// # Errors
/// When there is no such image, or its etcd does not run.
pub(super) async fn etcd(reference: &str) -> Result<EtcdBinary, EngineError> {
    let asked = named(reference)
        .with_entrypoint("etcd")
        .with_wait_for(WaitFor::exit(ExitWaitStrategy::new()))
        .with_cmd(["--version"])
        .with_labels(labels("version"));
    let responded = async {
        let container = asked.start().await?;
        let (output, code) = (container.stdout_to_vec().await?, container.exit_code().await?);
        container.rm().await?;
        Ok::<_, TestcontainersError>((output, code))
    };
    let (output, code) = responded.await.map_err(failed(format!("run the image {reference}")))?;
    let not_etcd = |reason: String| EngineError(format!("the image {reference} does not contain a working etcd: {reason}"));
    if code != Some(0) {
        return Err(not_etcd(format!("etcd --version exited with {}", code.unwrap_or_default())));
    }
    let reported = Reported::parse(&String::from_utf8_lossy(&output));
    let Reported { version, git_sha, go_version } = reported.ok_or_else(|| not_etcd("its --version output is not etcd's".to_owned()))?;
    Ok(EtcdBinary { known_bad: known_bad(&version), path: reference.into(), version, git_sha, go_version, sha256: String::new() })
}

/// Builds an image of an etcd binary and the libraries that it loads.
///
/// # Errors
/// When it is no program that can be copied, or the image cannot be built.
pub(super) async fn build(etcd: &EtcdBinary, run: &str) -> Result<GenericImage, EngineError> {
    let files = files(&etcd.path).map_err(|reason| {
        let path = etcd.path.display();
        EngineError(format!("{path} cannot be put into an image: {reason}; set cluster.image to an image that contains etcd"))
    })?;
    let mut recipe = format!("FROM scratch\nLABEL {OWNER}=\"{}\" {RUN}=\"{run}\"\n", owner());
    let mut image = GenericBuildableImage::new(NAME, run);
    for (number, (from, to)) in files.iter().enumerate() {
        recipe.push_str(&format!("COPY [\"file-{number}\", \"{}\"]\n", to.display()));
        image = image.with_file(from, format!("./file-{number}"));
    }
    image.with_dockerfile_string(recipe).build_image().await.map_err(failed("build an image of etcd"))
}

/// Why an etcd cannot be copied into an image.
#[derive(Debug, thiserror::Error)]
enum NotCopyable {
    #[error("{}", io_reason(.0))]
    Unreadable(std::io::Error),
    #[error("it is a script, and starts files that an image would not have")]
    Script,
    #[error("ldd: {}", io_reason(.0))]
    Ldd(std::io::Error),
}

/// The files of the image: where each is here, and where it goes.
fn files(etcd: &Path) -> Result<Vec<(PathBuf, PathBuf)>, NotCopyable> {
    let mut magic = [0; 4];
    File::open(etcd).and_then(|mut file| file.read_exact(&mut magic)).map_err(NotCopyable::Unreadable)?;
    if magic != ELF {
        return Err(NotCopyable::Script);
    }
    let mut files = vec![(etcd.to_owned(), PathBuf::from(ETCD))];
    let loaded = Command::new("ldd").arg(etcd).env_clear().env("LC_ALL", "C").env("PATH", "/usr/bin:/bin").output();
    let loaded = loaded.map_err(NotCopyable::Ldd)?;
    // It exits with 1 for a static program, which loads nothing.
    files.extend(libraries(&String::from_utf8_lossy(&loaded.stdout)).into_iter().map(|path| (path.clone(), path)));
    Ok(files)
}

/// The absolute paths in the output of `ldd`: `libc.so.6 => /lib/libc.so.6 (0x…)`, `/lib64/ld-linux.so.2 (0x…)`.
fn libraries(output: &str) -> Vec<PathBuf> {
    let path = |line: &str| {
        let line = line.trim();
        let path = line.split_once(" => ").map_or(line, |(_, path)| path);
        path.starts_with('/').then(|| PathBuf::from(path.split(" (").next().unwrap_or(path)))
    };
    output.lines().filter_map(path).collect()
}

#[cfg(test)]
mod tests {
    use testcontainers::core::ImageSelection;

    use testcontainers::Image as _;

    use super::*;

    #[test]
    fn the_libraries_of_a_program_are_found() {
        let output = "\tlinux-vdso.so.1 (0x00007ffc)\n\tlibc.so.6 => /lib/x86_64-linux-gnu/libc.so.6 (0x00007f)\n\t/lib64/ld-linux-x86-64.so.2 (0x00007f)\n";
        let paths = ["/lib/x86_64-linux-gnu/libc.so.6", "/lib64/ld-linux-x86-64.so.2"].map(PathBuf::from);
        assert_eq!(libraries(output), paths);
        assert!(libraries("\tstatically linked\n").is_empty());
    }

    #[test]
    fn a_reference_is_a_name_and_a_tag() {
        let parts = |reference: &str| (named(reference).name().to_owned(), named(reference).image_selection());
        assert_eq!(parts("etcd:v3.5.30"), ("etcd".to_owned(), ImageSelection::from_tag("v3.5.30")));
        assert_eq!(parts("here:5000/etcd"), ("here:5000/etcd".to_owned(), ImageSelection::from_tag("latest")));
    }
}

//! Images that a project builds, by this machine's `docker build`.

use std::process::{Command, Stdio};

use headroom_compose::file::{Build, Content, Project, PullPolicy};

use crate::failure::Failure;
use crate::render::output;
use headroom_compose::container;

const DOCKER: &str = "docker";

/// Builds the images that are missing, or all with `again`.
pub(super) fn images(project: &Project, again: bool) -> Result<(), Failure> {
    let is_selected = |name| project.selected.is_empty() || project.selected.contains(name);
    for service in project.services.iter().filter(|service| is_selected(&service.name)) {
        let (Some(build), None) = (&service.build, &service.process) else { continue };
        let image = container::image(project, service);
        if again || service.pull == PullPolicy::Build || !has(&image)? {
            if let Some(key) = build.unsupported.first() {
                let message = format!(
                    "Headroom cannot apply `build.{key}` of {}; run `docker compose build`, and then this \
                     command without --build",
                    service.name
                );
                return Err(Failure::Call { action: "cannot build an image", message });
            }
            output::note(format!("building {image}"));
            run(&image, build, service.container.platform.as_deref())?;
        }
    }
    Ok(())
}

fn has(image: &str) -> Result<bool, Failure> {
    let mut docker = Command::new(DOCKER);
    docker.args(["image", "inspect", image]).stdout(Stdio::null()).stderr(Stdio::null());
    Ok(docker.status().map_err(absent)?.success())
}

fn run(image: &str, build: &Build, platform: Option<&str>) -> Result<(), Failure> {
    let mut docker = Command::new(DOCKER);
    docker.args(["build", "--tag", image]);
    if let Some(file) = build.dockerfile_path() {
        docker.arg("--file").arg(file);
    }
    docker.args(platform.iter().flat_map(|platform| ["--platform", platform]));
    docker.args(build.target.iter().flat_map(|target| ["--target", target]));
    docker.args(build.no_cache.then_some("--no-cache")).args(build.pull.then_some("--pull"));
    let arguments = build.args.iter().map(|(name, value)| format!("{name}={value}"));
    arguments.for_each(|argument| _ = docker.args(["--build-arg", &argument]));
    docker.args(build.cache_from.iter().flat_map(|source| ["--cache-from", source]));
    for (number, secret) in build.secrets.iter().enumerate() {
        let source = if let Content::File(path) = &secret.content {
            format!("src={}", path.display())
        } else {
            // Every user can read a process's arguments.
            let variable = format!("HEADROOM_BUILD_SECRET_{number}");
            docker.env(&variable, secret.text.as_deref().unwrap_or_default());
            format!("env={variable}")
        };
        let fields = [format!("id={}", secret.target), source];
        let csv = fields.map(|field| format!("\"{}\"", field.replace('"', "\"\"")));
        // Docker before 23 uses BuildKit only on request.
        docker.env("DOCKER_BUILDKIT", "1").args(["--secret", &csv.join(",")]);
    }
    // Standard output has only what this command says itself.
    docker.arg(&build.context).stdout(Stdio::from(std::io::stderr()));
    let status = docker.status().map_err(absent)?;
    let message = || format!("docker build of {image} ended with {status}");
    status
        .success()
        .then_some(())
        .ok_or_else(|| Failure::Call { action: "cannot build an image", message: message() })
}

fn absent(source: std::io::Error) -> Failure {
    Failure::Io { action: "cannot run `docker build`, which the file needs", source }
}

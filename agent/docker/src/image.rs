//! What the Mesos containerizer takes from an image, where `docker run` differs.

use bollard::models::{ContainerCreateBody, ImageConfig};
use headroom_agent_runtime::containers::docker::SANDBOX;

/// Completes the container of an image as the Mesos containerizer does: arguments alone follow the image's
/// program, also one that only CMD names. Without WORKDIR the container begins in its sandbox.
pub(super) fn complete(body: &mut ContainerCreateBody, image: ImageConfig) {
    let ImageConfig { entrypoint, cmd: own, working_dir, .. } = image;
    let has_program =
        body.entrypoint.is_some() || entrypoint.is_some_and(|words| !words.is_empty());
    if let (false, Some(arguments), Some(program)) =
        (has_program, &mut body.cmd, own.unwrap_or_default().into_iter().next())
    {
        arguments.insert(0, program);
    }
    if body.working_dir.is_none() && working_dir.is_none_or(|dir| dir.is_empty()) {
        body.working_dir = Some(SANDBOX.to_owned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Option<Vec<String>> {
        Some(line.split(' ').map(str::to_owned).collect())
    }

    #[test]
    fn arguments_follow_the_program_of_the_image() {
        let made = |entrypoint: Option<Vec<String>>, arguments: Option<Vec<String>>| {
            let mut body = ContainerCreateBody { cmd: arguments, ..ContainerCreateBody::default() };
            let image = ImageConfig { entrypoint, cmd: words("python3"), ..ImageConfig::default() };
            complete(&mut body, image);
            body.cmd
        };
        assert_eq!(made(None, words("-c print(1)")), words("python3 -c print(1)"));
        assert_eq!(made(words("tini --"), words("-c")), words("-c"), "after the entrypoint");
        assert_eq!(made(None, None), None, "the image's own command");
    }

    #[test]
    fn without_a_directory_of_the_image_it_begins_in_the_sandbox() {
        for (of_image, begins_in) in [("", Some(SANDBOX)), ("/srv", None)] {
            let mut body = ContainerCreateBody::default();
            let working_dir = Some(of_image.to_owned());
            complete(&mut body, ImageConfig { working_dir, ..ImageConfig::default() });
            assert_eq!(body.working_dir.as_deref(), begins_in);
        }
    }
}

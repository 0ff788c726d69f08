use headroom_proto::images::{Reference, key_of};

#[test]
fn references_are_read_as_docker_reads_them() {
    for (text, expected) in [
        ("python", "https://registry-1.docker.io library/python latest"),
        ("docker://docker.io/python:3.12", "https://registry-1.docker.io library/python 3.12"),
        ("httpd/httpd", "https://registry-1.docker.io httpd/httpd latest"),
        ("ghcr.io/a/b-c:V1", "https://ghcr.io a/b-c V1"),
        ("localhost:5000/a", "http://localhost:5000 a latest"),
        ("localhost.example/a", "https://localhost.example a latest"),
        ("http://files/a:1", "http://files a 1"),
    ] {
        let Reference { origin, repository, tag, .. } = text.parse().unwrap();
        assert_eq!(format!("{origin} {repository} {tag}"), expected);
    }
    for text in
        ["", "Python", "a b", "a:", "a.io/../b", "a.io/b?c", "u:p@a.io/b", "a@sha256:1", "./a.tar"]
    {
        assert!(text.parse::<Reference>().is_err(), "{text}");
    }
}

#[test]
fn only_a_digest_or_an_archive_has_a_key() {
    let hash = format!("{:016x}{}", 7, "f".repeat(48));
    assert_eq!(key_of(&format!("a:1@sha256:{hash}")), Some(7));
    assert_eq!(key_of(&format!("input:0123456789abcdef-{hash}")), Some(7));
    assert_eq!(key_of(&format!("a:build-{hash}")), None);
}

//! No text makes the reader panic.

use crate::with;
use proptest::{collection::vec, prelude::*, sample::select};

/// Pieces of Compose files. Put together at random, many still are YAML.
const PIECES: [&str; 56] = [
    "services:",
    "\n",
    "\n  ",
    "\n    ",
    "\n      ",
    "- ",
    "web:",
    "db:",
    " image: a",
    " build: .",
    " ports:",
    " volumes:",
    " environment:",
    " env_file:",
    " depends_on:",
    " healthcheck:",
    " test:",
    " deploy:",
    " replicas: 2",
    " extends:",
    " include:",
    " command:",
    " restart: no",
    " networks:",
    " configs:",
    " ulimits:",
    " devices:",
    " extra_hosts:",
    " gpus:",
    " links:",
    " ipc:",
    " cpu_quota:",
    " post_start:",
    " 80:80",
    " 1-65535",
    " [::1]::80/udp",
    " a:b:c",
    " ~:/x",
    " 1m30s",
    " 9e99g",
    " ${A:-${B}}",
    " $$",
    " ${",
    " &a",
    " *a",
    " <<:",
    " {",
    "}",
    " [",
    "]",
    " !reset",
    " 'it",
    " \"",
    " é\u{feff}",
    "\t",
    "\r\n",
];

fn text() -> impl Strategy<Value = String> {
    let letters = vec(any::<char>(), 0..4).prop_map(String::from_iter);
    let pieces = prop_oneof![20 => select(&PIECES[..]).prop_map(str::to_owned), 1 => letters];
    vec(pieces, 0..40).prop_map(|pieces| pieces.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(3_000))]

    #[test]
    fn no_text_makes_the_reader_panic(text in text(), variables in text()) {
        let service = format!("services:\n  web:\n    image: a\n   {text}");
        for text in [&text, &service] {
            let files = [("compose.yaml", text.as_str()), (".env", &variables), ("b", text)];
            // Any answer will do.
            let _ = with(&files, &files[..1], &["*"], false);
        }
    }
}

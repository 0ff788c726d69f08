//! The format of the agent's documents, which each of them names.
//!
//! A later release raises it if this one would misread its documents. An additional field with a default
//! changes nothing: who does not know it ignores it.

use super::CheckpointError;
use serde::Deserialize;
use std::path::Path;

/// The format that a reader of the documents must know. Documents without a number have format 1.
pub const FORMAT: u32 = 1;

/// The rest of the document is only checked for its syntax.
#[derive(Deserialize)]
struct Stamp {
    format: Option<u32>,
}

/// Adds the format to a JSON object. Lists and texts have no room for it: they have format 1.
pub(super) fn with_format(mut json: Vec<u8>) -> Vec<u8> {
    if json.first() == Some(&b'{') {
        let is_empty = json[1..].trim_ascii_start().first() == Some(&b'}');
        let field = format!("\"format\":{FORMAT}{}", if is_empty { "" } else { "," });
        json.splice(1..1, field.into_bytes());
    }
    json
}

/// Checks that a document is whole, and that its format is known here.
pub(super) fn check(path: &Path, json: &[u8]) -> Result<(), CheckpointError> {
    let is_object = json.trim_ascii_start().first() == Some(&b'{');
    let parsed = if is_object {
        serde_json::from_slice::<Stamp>(json).map(|stamp| stamp.format)
    } else {
        serde_json::from_slice::<serde::de::IgnoredAny>(json).map(|_| None)
    };
    match parsed {
        Ok(Some(found)) if found > FORMAT => {
            Err(CheckpointError::Newer { path: path.to_owned(), found, known: FORMAT })
        }
        Ok(_) => Ok(()),
        Err(error) => Err(CheckpointError::damaged(path, error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn documents_say_their_format_and_later_ones_are_refused() {
        for document in [json!({}), json!({"a": {"b": 1}}), json!([1]), json!("text")] {
            let pretty = serde_json::to_vec_pretty(&document).expect("JSON");
            for json in [pretty, document.to_string().into_bytes()] {
                let written = with_format(json);
                check(Path::new("a.json"), &written).expect("known");
                let read: serde_json::Value = serde_json::from_slice(&written).expect("JSON");
                assert_eq!(read.is_object(), read["format"] == FORMAT, "{read}");
            }
        }
        check(Path::new("a.json"), br#"{"a":1}"#).expect("a document of release 0.1.0");
        let later = check(Path::new("a.json"), br#"{"format":7,"b":2}"#).expect_err("later");
        let text = later.to_string();
        assert!(text.contains("a.json has format 7") && text.contains("later release"), "{text}");
    }
}

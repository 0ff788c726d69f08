//! Reads the values of flags of `headroom run`.

/// Maximum number of GPUs per task.
const MAX_GPUS: u32 = 1024;

/// Whole GPUs, or a part of one.
pub(super) fn gpus(text: &str) -> Result<f64, String> {
    let gpus: f64 = text.parse().map_err(|_| "not a number".to_owned())?;
    if gpus > 1.0 && gpus.fract() != 0.0 {
        return Err("a part is of one GPU; ask for whole ones, or for less than one".into());
    }
    if !(0.001..=f64::from(MAX_GPUS)).contains(&gpus) {
        return Err(format!("must be between 0.001 and {MAX_GPUS}"));
    }
    Ok(gpus)
}

/// Only the node can check whether the path exists.
pub(super) fn uri(text: &str) -> Result<String, String> {
    if text.contains("://") || text.starts_with('/') {
        return Ok(text.into());
    }
    Err(format!("a node does not know this directory; --upload {text} sends the file along"))
}

/// Parses `NAME=VALUE`. `NAME` alone stands for this process's value.
pub(super) fn variable(text: &str) -> Result<(String, String), String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, value.to_string()),
        None => {
            let value = std::env::var(text)
                .map_err(|_| "not set here; write it as NAME=VALUE".to_string())?;
            (text, value)
        }
    };
    if name.is_empty() || name.contains('\0') || value.contains('\0') {
        return Err("a variable needs a name, and no NUL bytes; write it as NAME=VALUE".into());
    }
    Ok((name.into(), value))
}

//! GPUs, in the three ways that files ask for them.

use super::{
    error::Error,
    fields::{Fields, Unread},
    node::{Node, Value},
    project::Gpus,
};

/// `gpus: all`, or a list of requests.
pub(super) fn of_service(service: &mut Fields, unread: &mut Unread) -> Result<Option<Gpus>, Error> {
    match service.take("gpus") {
        None => Ok(None),
        Some(Node { value: Value::Text { text, .. }, .. }) if text == "all" => {
            Ok(Some(Gpus::default()))
        }
        Some(node) => requests(node.into_list("gpus")?, "gpus.", unread),
    }
}

/// NVIDIA's runtime gives a container GPUs without a request, and Headroom must account for them.
pub(super) fn of_runtime(runtime: Option<&str>, visible: Option<&str>) -> Option<Gpus> {
    let count = match visible.unwrap_or("all") {
        "" | "none" | "void" => return None,
        "all" => None,
        ids => u32::try_from(ids.split(',').count()).ok(),
    };
    (runtime == Some("nvidia")).then(|| Gpus { count, ..Gpus::default() })
}

/// The sum of some requests. `path` is the key of their list.
pub(super) fn requests(
    list: Vec<Node>,
    path: &'static str,
    unread: &mut Unread,
) -> Result<Option<Gpus>, Error> {
    let mut sum = Gpus { count: Some(0), capabilities: Vec::new() };
    for node in list {
        let mut fields = Fields::new(node, path)?;
        let capabilities = fields.texts("capabilities")?;
        if capabilities.iter().any(|capability| capability == "tpu") {
            return Err(fields.place.refusal(
                path.trim_end_matches('.'),
                "nodes offer only GPUs; name the device under `devices`",
            ));
        }
        let ids = fields.peek("device_ids").cloned().map(|ids| ids.into_list("device_ids"));
        let ids = ids.transpose()?.and_then(|ids| u32::try_from(ids.len()).ok());
        fields.ignore("device_ids", "the node chooses as many free GPUs", unread);
        let count = fields.parsed("count", "a whole number, or all", |text| match text {
            "all" | "-1" => Some(None),
            _ => text.parse().ok().map(Some),
        })?;
        sum.count = sum.count.zip(count.unwrap_or(ids)).map(|(sum, more)| sum.saturating_add(more));
        sum.capabilities.extend(capabilities.into_iter().filter(|capability| capability != "gpu"));
        fields.skip_if("driver", |driver| driver == "nvidia");
        fields.close(unread);
    }
    Ok((sum.count != Some(0)).then_some(sum))
}

//! Messages of `headroom.v1` as JSON, by protobuf's mapping, with the field names of the `.proto` files.

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, SerializeOptions};
use serde::de::Error as _;
use serde_json::{Error, Value};
use std::sync::LazyLock;

static MESSAGES: LazyLock<Option<DescriptorPool>> =
    LazyLock::new(|| DescriptorPool::decode(crate::FILE_DESCRIPTOR_SET).ok());

/// Only for messages that are not nested in another one.
fn descriptor<M>() -> Result<MessageDescriptor, Error> {
    let name = std::any::type_name::<M>().rsplit("::").next().unwrap_or_default();
    let found =
        MESSAGES.as_ref().and_then(|all| all.get_message_by_name(&format!("headroom.v1.{name}")));
    found.ok_or_else(|| Error::custom(format_args!("{name} is no message of headroom.v1")))
}

/// With `defaults`, fields appear also if they are zero or empty.
///
/// # Errors
/// `M` is no message of `headroom.v1`.
pub fn to_value<M: Message>(message: &M, defaults: bool) -> Result<Value, Error> {
    let dynamic = DynamicMessage::decode(descriptor::<M>()?, &*message.encode_to_vec());
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(false)
        .skip_default_fields(!defaults);
    dynamic.map_err(Error::custom)?.serialize_with_options(serde_json::value::Serializer, &options)
}

/// # Errors
/// A field is unknown, or has a value of another type.
pub fn from_value<M: Message + Default>(json: Value) -> Result<M, Error> {
    DynamicMessage::deserialize(descriptor::<M>()?, json)?.transcode_to().map_err(Error::custom)
}

/// The JSON for a parameter of a URL's query. Lists have commas, and enums need neither prefix nor capitals.
/// Everything else stays a string, which protobuf's JSON also takes for numbers.
#[must_use]
pub fn query_value<M: Message>(name: &str, text: &str) -> Value {
    let Some(field) = descriptor::<M>().ok().and_then(|it| it.get_field_by_name(name)) else {
        return text.into();
    };
    let value = |text: &str| match field.kind() {
        Kind::Bool => Value::from(text != "false" && text != "0"),
        Kind::Enum(values) => {
            let (zero, word) = (values.default_value(), text.to_uppercase());
            let prefix = zero.name().strip_suffix("UNSPECIFIED").unwrap_or_default();
            format!("{prefix}{}", word.trim_start_matches(prefix)).into()
        }
        _ => text.into(),
    };
    if field.is_list() { text.split(',').map(value).collect() } else { value(text) }
}

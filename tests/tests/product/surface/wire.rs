//! Calls, fields and words of the gRPC API. A field keeps its number, its name and its type.

use super::Surface;
use headroom_proto::FILE_DESCRIPTOR_SET;
use prost::Message as _;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

pub(crate) fn all() -> Surface {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("descriptors");
    let mut found = Surface::new();
    for file in set.file.iter().filter(|file| file.package().starts_with("headroom.")) {
        let package = file.package();
        for service in &file.service {
            let calls = service
                .method
                .iter()
                .map(|call| format!("{package}.{}.{}", service.name(), call.name()));
            found.extend(calls);
        }
        file.message_type.iter().for_each(|one| message(package, one, &mut found));
        file.enum_type.iter().for_each(|one| words(package, one, &mut found));
    }
    found
}

fn message(scope: &str, one: &DescriptorProto, found: &mut Surface) {
    let name = format!("{scope}.{}", one.name());
    for field in &one.field {
        let kind = match field.type_name() {
            "" => format!("{:?}", field.r#type()).to_lowercase(),
            name => name.trim_start_matches('.').to_owned(),
        };
        found.insert(format!("{name}.{} = {} {kind}", field.name(), field.number()));
    }
    one.nested_type.iter().for_each(|inner| message(&name, inner, found));
    one.enum_type.iter().for_each(|inner| words(&name, inner, found));
}

fn words(scope: &str, one: &EnumDescriptorProto, found: &mut Surface) {
    let words = one.value.iter();
    found.extend(
        words.map(|word| format!("{scope}.{}.{} = {}", one.name(), word.name(), word.number())),
    );
}

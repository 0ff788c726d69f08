//! Generates the OpenAPI description of the HTTP API from the messages, calls and comments of `headroom.v1`.

use prost_reflect::{DescriptorPool, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use prost_types::FileDescriptorSet;
use serde_json::{Map, Value, json};

const JSON: &str = "application/json";
const LINES: &str = "application/x-ndjson";
const BYTES: &str = "application/octet-stream";

/// Method, path, the gRPC call that it stands for, and the type of its answer.
const ROUTES: [(&str, &str, &str, &str); 21] = [
    ("get", "/v1/authority", "GetAuthority", JSON),
    ("get", "/v1/events", "ListEvents", JSON),
    ("post", "/v1/inputs", "PutInput", JSON),
    ("get", "/v1/jobs", "ListJobs", JSON),
    ("post", "/v1/jobs", "SubmitJob", JSON),
    ("get", "/v1/jobs/{job}", "GetJob", JSON),
    ("delete", "/v1/jobs/{job}", "DeleteJob", JSON),
    ("post", "/v1/jobs/{job}/cancel", "CancelJob", JSON),
    ("get", "/v1/jobs/{job}/logs", "ReadJobLog", BYTES),
    ("post", "/v1/jobs/{job}/pause", "PauseJob", JSON),
    ("get", "/v1/jobs/{job}/result", "ReadResult", "application/x-tar"),
    ("delete", "/v1/jobs/{job}/result", "DeleteResult", JSON),
    ("post", "/v1/jobs/{job}/retry", "RetryJob", JSON),
    ("get", "/v1/jobs/{job}/tasks", "ListJobTasks", JSON),
    ("post", "/v1/jobs/{job}/update", "UpdateJob", JSON),
    ("get", "/v1/jobs/{job}/wait", "WaitJob", JSON),
    ("get", "/v1/jobs/{job}/watch", "WatchJob", LINES),
    ("get", "/v1/nodes", "ListJobNodes", JSON),
    ("get", "/v1/queue", "GetQueue", JSON),
    ("get", "/v1/usage", "GetUsageReport", JSON),
    ("get", "/v1/why", "Why", JSON),
];

pub(super) fn generated(set: &FileDescriptorSet) -> String {
    let pool = DescriptorPool::from_file_descriptor_set(set.clone()).unwrap();
    let methods: Vec<_> = pool.services().flat_map(|it| it.methods().collect::<Vec<_>>()).collect();
    let (mut schemas, mut paths) = (Schemas::default(), json!({}));
    for (verb, path, name, answer) in ROUTES {
        let method = methods.iter().find(|method| method.name() == name).unwrap();
        let operation = schemas.operation((verb, name, answer), &method.input(), &method.output());
        paths[path][verb] = described(operation, &method.parent_file(), method.path());
    }
    let [input, output] = ["Request", "Response"]
        .map(|it| pool.get_message_by_name(&format!("headroom.v1.SignIn{it}")).unwrap());
    paths["/v1/sign-in"]["post"] = schemas.operation(("post", "SignIn", JSON), &input, &output);
    let header = |kind, text| json!({ "description": text, "schema": { "type": kind } });
    paths["/v1/jobs/{job}/logs"]["get"]["responses"]["200"]["headers"] = json!({
        "X-Next-Offset": header("integer", "The offset of the next part."),
        "X-Ended": header("boolean", "No more can come."),
    });
    let error = json!({ "type": "object", "properties": { "error": { "type": "string" } } });
    let document = json!({
        "openapi": "3.1.0",
        "info": { "title": "Headroom's job API", "version": "1" },
        "security": [{ "token": [] }, {}],
        "paths": paths,
        "components": {
            "schemas": schemas.0,
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "responses": { "Error": { "description": "Why the call has failed.", "content": { JSON: { "schema": error }, "text/plain": {} } } },
        },
    });
    serde_json::to_string_pretty(&document).unwrap() + "\n"
}

/// Adds the comment of what is at `path` in a `.proto` file.
fn described(mut value: Value, file: &FileDescriptor, path: &[i32]) -> Value {
    let mut places =
        file.file_descriptor_proto().source_code_info.iter().flat_map(|it| &it.location);
    let comment = places
        .find(|place| place.path == path)
        .and_then(|it| it.leading_comments.as_ref().or(it.trailing_comments.as_ref()));
    if let Some(comment) = comment {
        value["description"] = comment.split_whitespace().collect::<Vec<_>>().join(" ").into();
    }
    value
}

/// Those that the operations have referred to.
#[derive(Default)]
struct Schemas(Map<String, Value>);

impl Schemas {
    fn operation(
        &mut self,
        (verb, name, answer): (&str, &str, &str),
        input: &MessageDescriptor,
        output: &MessageDescriptor,
    ) -> Value {
        let binary = json!({ "type": "string", "format": "binary" });
        let schema = if [JSON, LINES].contains(&answer) {
            self.of_kind(&Kind::Message(output.clone()))
        } else {
            binary.clone()
        };
        let mut operation = json!({
            "operationId": name,
            "responses": {
                "200": { "description": "Done.", "content": { answer: { "schema": schema } } },
                "default": { "$ref": "#/components/responses/Error" },
            },
        });
        let mut parameters = Vec::new();
        if input.get_field_by_name("job").is_some() {
            let text = json!({ "type": "string" });
            parameters.push(json!({ "name": "job", "in": "path", "required": true, "schema": text, "description": "A name or number." }));
            parameters.push(json!({ "name": "task", "in": "query", "schema": text, "description": "A task's ID; `job` is then a number." }));
        }
        // The path has the first, and HTTP ignores the second.
        let fields = input.fields().filter(|field| !["job", "direct"].contains(&field.name()));
        match (verb, name) {
            (_, "PutInput") => {
                operation["requestBody"] =
                    json!({ "required": true, "content": { BYTES: { "schema": binary } } })
            }
            ("post", _) => {
                operation["requestBody"] =
                    json!({ "content": { JSON: { "schema": self.object(fields) } } })
            }
            _ => parameters.extend(fields.map(
                |it| json!({ "name": it.name(), "in": "query", "schema": self.of_field(&it) }),
            )),
        }
        operation["parameters"] = parameters.into();
        operation
    }

    fn object(&mut self, fields: impl Iterator<Item = FieldDescriptor>) -> Value {
        let properties: Map<_, _> =
            fields.map(|field| (field.name().to_owned(), self.of_field(&field))).collect();
        json!({ "type": "object", "properties": properties })
    }

    fn of_field(&mut self, field: &FieldDescriptor) -> Value {
        let schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                json!({ "type": "object", "additionalProperties": self.of_kind(&entry.map_entry_value_field().kind()) })
            }
            kind if field.is_list() => json!({ "type": "array", "items": self.of_kind(&kind) }),
            kind => self.of_kind(&kind),
        };
        described(schema, &field.parent_file(), field.path())
    }

    fn of_kind(&mut self, kind: &Kind) -> Value {
        let name = match kind {
            Kind::Bool => return json!({ "type": "boolean" }),
            Kind::String => return json!({ "type": "string" }),
            Kind::Bytes => return json!({ "type": "string", "contentEncoding": "base64" }),
            Kind::Double | Kind::Float => return json!({ "type": "number", "format": "double" }),
            Kind::Uint64 | Kind::Fixed64 => return json!({ "type": "integer", "format": "uint64" }),
            Kind::Enum(values) => {
                let names: Vec<_> = values.values().map(|value| value.name().to_owned()).collect();
                let schema = described(
                    json!({ "type": "string", "enum": names }),
                    &values.parent_file(),
                    values.path(),
                );
                self.0.insert(values.name().to_owned(), schema);
                values.name()
            }
            Kind::Message(message) => {
                if !self.0.contains_key(message.name()) {
                    // A message may contain itself.
                    self.0.insert(message.name().to_owned(), Value::Null);
                    let schema = described(
                        self.object(message.fields()),
                        &message.parent_file(),
                        message.path(),
                    );
                    self.0.insert(message.name().to_owned(), schema);
                }
                message.name()
            }
            _ => return json!({ "type": "integer", "format": "int64" }),
        };
        json!({ "$ref": format!("#/components/schemas/{name}") })
    }
}

//! Generates the contents of `src/pb.rs` from the files in `proto/`.

use std::error::Error;
use std::fmt::Write as _;
use std::path::PathBuf;

use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut config = prost_build::Config::new();
    // Every response then has the same type of header, whether this package or `etcd-client` decoded it.
    config.extern_path(".etcdserverpb.ResponseHeader", "::etcd_client::proto::PbResponseHeader");
    // Decoding `Bytes` copies nothing. Requests keep `Vec<u8>`, which is cheaper to create and to encode.
    config.bytes([".mvccpb.KeyValue"]);
    config.skip_debug(["."]).include_file("messages.rs");
    let files = config.load_fds(&["v3lock.proto", "v3election.proto"], &["proto"])?;
    std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("schema.rs"), schema(&files)?)?;
    Ok(config.compile_fds(files)?)
}

/// The source code of the enum `Method`, the table `METHODS`, and a list of fields for each message.
fn schema(files: &FileDescriptorSet) -> Result<String, std::fmt::Error> {
    let (mut variants, mut methods, mut messages) = (String::new(), String::new(), String::new());
    for file in &files.file {
        for service in &file.service {
            for method in &service.method {
                let name = method.name();
                let path = format!("/{}.{}/{name}", file.package(), service.name());
                let (request, response) = (without_package(method.input_type()), without_package(method.output_type()));
                writeln!(variants, "{name},")?;
                write!(methods, "MethodSchema {{ method: Method::{name}, path: {path:?}, request: &{request}, response: &{response}, ")?;
                writeln!(methods, "streams_responses: {} }},", method.server_streaming())?;
            }
        }
        for message in &file.message_type {
            writeln!(messages, "#[allow(non_upper_case_globals)] static {}: [Field; {}] = [", message.name(), message.field.len())?;
            for field in &message.field {
                let (number, name, json_name, kind) = (field.number(), field.name(), field.json_name(), field_kind(field, message));
                writeln!(messages, "Field {{ number: {number}, name: {name:?}, json_name: {json_name:?}, kind: FieldKind::{kind} }},")?;
            }
            writeln!(messages, "];")?;
        }
    }
    Ok(format!(
        "#[derive(Clone, Copy, PartialEq)] pub enum Method {{{variants}}}\nstatic METHODS: &[MethodSchema] = &[{methods}];\n{messages}"
    ))
}

/// The source code of the `FieldKind` of one field of `message`.
fn field_kind(field: &FieldDescriptorProto, message: &DescriptorProto) -> String {
    let type_name = without_package(field.type_name());
    match field.r#type() {
        Type::Int64 | Type::Uint64 => "Integer".to_owned(),
        Type::Bool => "Bool".to_owned(),
        Type::Bytes => "Bytes".to_owned(),
        Type::String => "Text".to_owned(),
        Type::Message => format!("Message(&{type_name})"),
        Type::Enum => {
            let declared = message.enum_type.iter().find(|declared| declared.name() == type_name);
            let values = &declared.expect("etcd declares each enum in the message that uses it").value;
            format!("Enum(&{:?})", Vec::from_iter(values.iter().map(|value| (value.name(), value.number()))))
        }
        other => panic!("the field {} has the type {other:?}, for which there is no FieldKind", field.name()),
    }
}

fn without_package(type_name: &str) -> &str {
    type_name.rsplit('.').next().unwrap_or_default()
}

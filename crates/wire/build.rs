//! Generates the contents of `src/pb.rs`, and the descriptors for `src/reflection.rs`, from the files in `proto/`.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt::Write as _;
use std::path::PathBuf;

use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// The services whose calls ticketcd records. Only they need typed messages.
const RECORDED_SERVICES: [&str; 5] = ["KV", "Watch", "Lease", "Lock", "Election"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=proto");
    let mut config = prost_build::Config::new();
    // Every response then has the same type of header, whether this package or `etcd-client` decoded it.
    config.extern_path(".etcdserverpb.ResponseHeader", "::etcd_client::proto::PbResponseHeader");
    // Decoding `Bytes` copies nothing. Requests keep `Vec<u8>`, which is cheaper to create and to encode.
    config.bytes([".mvccpb.KeyValue"]);
    config.skip_debug(["."]).include_file("messages.rs");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    config.file_descriptor_set_path(out.join("descriptors.bin"));
    let mut files = config.load_fds(&["v3lock.proto", "v3election.proto"], &["proto"])?;
    keep_recorded(&mut files);
    std::fs::write(out.join("schema.rs"), schema(&files)?)?;
    Ok(config.compile_fds(files)?)
}

/// Removes the methods that ticketcd does not record, and the types that only they use.
fn keep_recorded(files: &mut FileDescriptorSet) {
    let mut pending = Vec::new();
    for file in &mut files.file {
        file.service.retain(|service| RECORDED_SERVICES.contains(&service.name()));
        for service in &mut file.service {
            service.method.retain(|method| method.name() != "Observe");
            let types = service.method.iter().flat_map(|method| [method.input_type(), method.output_type()]);
            pending.extend(types.map(|name| without_package(name).to_owned()));
        }
    }
    let mut used = BTreeSet::new();
    while let Some(name) = pending.pop() {
        let message = files.file.iter().flat_map(|file| &file.message_type).find(|message| message.name() == name);
        if used.insert(name) {
            pending.extend(message.iter().flat_map(|message| &message.field).map(|field| without_package(field.type_name()).to_owned()));
        }
    }
    for file in &mut files.file {
        file.message_type.retain(|message| used.contains(message.name()));
        file.enum_type.retain(|declared| used.contains(declared.name()));
        // It refers to the types by their positions.
        file.source_code_info = None;
    }
    files.file.retain(|file| !file.message_type.is_empty());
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

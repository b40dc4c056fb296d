//! Adds links to Envoy's documentation as comments, which the generator writes above messages, fields and enums.

use prost_types::source_code_info::Location;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, ServiceDescriptorProto,
    SourceCodeInfo,
};

const SITE: &str = "https://www.envoyproxy.io/docs/envoy/latest";

/// The numbers of the fields of `FileDescriptorProto` and others, from which the path of a location consists.
const FILE_MESSAGE: i32 = 4;
const FILE_ENUM: i32 = 5;
const FILE_SERVICE: i32 = 6;
const MESSAGE_FIELD: i32 = 2;
const MESSAGE_NESTED: i32 = 3;
const MESSAGE_ENUM: i32 = 4;
const MESSAGE_ONEOF: i32 = 8;
const ENUM_VALUE: i32 = 2;
const SERVICE_METHOD: i32 = 2;

/// Replaces the comments of a file by links. Files without a page in Envoy's documentation have none.
pub(crate) fn link(file: &mut FileDescriptorProto) {
    let page = match file.name() {
        name if name.starts_with("xds/") => format!("{SITE}/{name}"),
        name => match name.strip_prefix("envoy/") {
            Some(name) => format!("{SITE}/api-v3/{name}"),
            None => return,
        },
    };
    let mut links = Links {
        page,
        locations: Vec::new(),
    };
    let package = file.package();
    let package = package.trim_prefix("envoy.");
    for (path, message) in numbered(&[], FILE_MESSAGE, &file.message_type) {
        links.message(path, package, message);
    }
    for (path, item) in numbered(&[], FILE_ENUM, &file.enum_type) {
        links.enumeration(path, package, item);
    }
    for (path, service) in numbered(&[], FILE_SERVICE, &file.service) {
        links.service(path, service);
    }
    file.source_code_info = Some(SourceCodeInfo {
        location: links.locations,
    });
}

/// The locations of a file. The generator requires one for each item, also without a comment.
struct Links {
    page: String,
    locations: Vec<Location>,
}

impl Links {
    fn message(&mut self, path: Vec<i32>, scope: &str, message: &DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        for (path, field) in numbered(&path, MESSAGE_FIELD, &message.field) {
            self.add(path, "field", &format!("{name}.{}", field.name()));
        }
        for (path, _) in numbered(&path, MESSAGE_ONEOF, &message.oneof_decl) {
            self.add_without_link(path);
        }
        for (path, nested) in numbered(&path, MESSAGE_NESTED, &message.nested_type) {
            self.message(path, &name, nested);
        }
        for (path, nested) in numbered(&path, MESSAGE_ENUM, &message.enum_type) {
            self.enumeration(path, &name, nested);
        }
        self.add(path, "msg", &name);
    }

    fn enumeration(&mut self, path: Vec<i32>, scope: &str, item: &EnumDescriptorProto) {
        for (path, _) in numbered(&path, ENUM_VALUE, &item.value) {
            self.add_without_link(path);
        }
        self.add(path, "enum", &format!("{scope}.{}", item.name()));
    }

    fn service(&mut self, path: Vec<i32>, service: &ServiceDescriptorProto) {
        for (path, _) in numbered(&path, SERVICE_METHOD, &service.method) {
            self.add_without_link(path);
        }
        self.add_without_link(path);
    }

    fn add(&mut self, path: Vec<i32>, kind: &str, name: &str) {
        let anchor = anchor(&format!("envoy_v3_api_{kind}_{name}"));
        let link = format!("[Documentation]({}#{anchor})", self.page);
        self.locations.push(Location {
            path,
            leading_comments: Some(link),
            ..Location::default()
        });
    }

    fn add_without_link(&mut self, path: Vec<i32>) {
        self.locations.push(Location {
            path,
            ..Location::default()
        });
    }
}

/// The items with their paths.
fn numbered<'a, T>(
    parent: &[i32],
    field: i32,
    items: &'a [T],
) -> impl Iterator<Item = (Vec<i32>, &'a T)> {
    let path = move |index| [parent, &[field, index]].concat();
    (0..).map(path).zip(items)
}

/// The identifier that Sphinx derives from a label: lower case, with a hyphen for each sequence of other characters.
fn anchor(label: &str) -> String {
    let words = label.split(|c: char| !c.is_ascii_alphanumeric());
    let words: Vec<_> = words.filter(|word| !word.is_empty()).collect();
    words.join("-").to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use prost_types::FieldDescriptorProto;

    use super::*;

    fn links(name: &str, package: &str) -> Vec<Option<String>> {
        let field = FieldDescriptorProto {
            name: Some("use_http_header".to_owned()),
            ..FieldDescriptorProto::default()
        };
        let nested = DescriptorProto {
            name: Some("OriginalDstLbConfig".to_owned()),
            field: vec![field],
            ..DescriptorProto::default()
        };
        let message = DescriptorProto {
            name: Some("Cluster".to_owned()),
            nested_type: vec![nested],
            ..DescriptorProto::default()
        };
        let mut file = FileDescriptorProto {
            name: Some(name.to_owned()),
            package: Some(package.to_owned()),
            message_type: vec![message],
            ..FileDescriptorProto::default()
        };
        link(&mut file);
        let info = file.source_code_info.unwrap_or_default();
        let locations = info.location.into_iter();
        locations
            .map(|location| location.leading_comments)
            .collect()
    }

    #[test]
    fn links_have_the_anchors_of_the_documentation() {
        let site = "https://www.envoyproxy.io/docs/envoy/latest";
        let page = format!("{site}/api-v3/config/cluster/v3/cluster.proto");
        let link = |anchor: &str| Some(format!("[Documentation]({page}#{anchor})"));
        let expected = [
            "envoy-v3-api-field-config-cluster-v3-cluster-originaldstlbconfig-use-http-header",
            "envoy-v3-api-msg-config-cluster-v3-cluster-originaldstlbconfig",
            "envoy-v3-api-msg-config-cluster-v3-cluster",
        ];
        assert_eq!(
            links(
                "envoy/config/cluster/v3/cluster.proto",
                "envoy.config.cluster.v3"
            ),
            expected.map(link)
        );
        let xds = links("xds/core/v3/c.proto", "xds.core.v3").remove(2);
        let expected = "/xds/core/v3/c.proto#envoy-v3-api-msg-xds-core-v3-cluster)";
        assert!(xds.is_some_and(|link| link.ends_with(expected)));
        assert!(links("google/rpc/status.proto", "google.rpc").is_empty());
    }
}

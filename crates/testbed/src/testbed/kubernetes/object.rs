//! Fields of Kubernetes objects, by JSON pointer. The API server omits empty fields.

use serde_json::Value;

pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

pub(super) fn list<'a>(object: &'a Value, pointer: &str) -> &'a [Value] {
    object.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

pub(super) fn count(object: &Value, pointer: &str) -> usize {
    object.pointer(pointer).and_then(Value::as_u64).and_then(|count| usize::try_from(count).ok()).unwrap_or_default()
}

pub(super) fn name(object: &Value) -> &str {
    text(object, "/metadata/name")
}

pub(super) fn is_deleted(object: &Value) -> bool {
    !text(object, "/metadata/deletionTimestamp").is_empty()
}

/// Whether its controller has processed its latest specification, so that its status can be trusted.
pub(super) fn is_observed(object: &Value) -> bool {
    count(object, "/status/observedGeneration") >= count(object, "/metadata/generation")
}

/// Whether a label selector matches these labels. An absent selector matches nothing, and an empty one everything.
pub(super) fn selects(selector: &Value, labels: &Value) -> bool {
    let has_labels = selector["matchLabels"].as_object().into_iter().flatten().all(|(key, value)| labels[key] == *value);
    selector.is_object() && has_labels && list(selector, "/matchExpressions").iter().all(|expression| satisfies(labels, expression))
}

fn satisfies(labels: &Value, expression: &Value) -> bool {
    let label = &labels[text(expression, "/key")];
    match text(expression, "/operator") {
        "In" => list(expression, "/values").contains(label),
        "NotIn" => !list(expression, "/values").contains(label),
        "DoesNotExist" => label.is_null(),
        _ => !label.is_null(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn selectors_match_as_in_kubernetes() {
        let matches = |selector: Value| selects(&selector, &json!({ "app": "etcd" }));
        let expression = |key, operator| json!({ "matchExpressions": [{ "key": key, "operator": operator, "values": ["etcd"] }] });
        assert!(matches(json!({})) && !matches(Value::Null));
        assert!(matches(json!({ "matchLabels": { "app": "etcd" } })) && !matches(json!({ "matchLabels": { "app": "web" } })));
        for (operator, matches_present) in [("In", true), ("NotIn", false), ("Exists", true), ("DoesNotExist", false)] {
            assert_eq!(matches(expression("app", operator)), matches_present, "{operator}");
            assert_eq!(matches(expression("absent", operator)), !matches_present, "{operator}");
        }
    }
}

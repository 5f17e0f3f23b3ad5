package holdfast.internal;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;

/** Reads the tagged values of the Python and TypeScript SDKs as plain JSON. An unknown or malformed one stays. */
final class Tags {
    private static final String KEY = "$holdfast";

    private Tags() {}

    static String remove(String text) {
        return text.contains('"' + KEY + '"') ? Json.text(remove(Json.parse(text))) : text;
    }

    static JsonNode remove(JsonNode node) {
        if (node instanceof ArrayNode array) {
            return array.arrayNode().addAll(Json.items(array).map(Tags::remove).toList());
        } else if (!node.isObject()) {
            return node;
        }
        ObjectNode object = Json.object();
        Json.forEachField(node, (key, item) -> object.set(key, remove(item)));
        return object.size() == 2 && object.has("value") ? plainForm(object, object.get("value")) : object;
    }

    private static JsonNode plainForm(JsonNode tagged, JsonNode value) {
        return switch (tagged.path(KEY).asText()) {
            case "$decimal", "$uuid", "$date", "$time", "$timedelta" -> value;
            case "$bytes", "$bytearray", "$tuple", "$set", "$frozenset" -> value;
            case "$datetime" -> value.isTextual() ? Json.node(value.asText().replaceFirst("\\[.*", "")) : tagged;
            case "$bigint", "$float" ->
                value.asText().matches("-?(0|[1-9]\\d{0,400})(\\.\\d{1,20})?(e[-+]\\d{1,3})?")
                        ? Json.parse(value.asText())
                        : tagged;
            case "$dict" -> {
                ObjectNode entries = Json.object();
                for (JsonNode pair : value) {
                    if (pair.size() == 2 && pair.path(0).isValueNode()) {
                        entries.set(pair.get(0).asText(), pair.get(1));
                    }
                }
                yield value.isArray() && entries.size() == value.size() ? entries : tagged;
            }
            default -> tagged;
        };
    }
}

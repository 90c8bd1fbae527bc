// Writes the golden samples in crates/foundation/wire/tests/golden with Apache Kafka's own message classes.
//
// Usage: java -cp 'KAFKA_LIBS/*' tests/codegen/KafkaSamples.java API...
//
// For every version of each API's request and response, it fills the fields with random values, following the message
// definitions inside kafka-clients.jar. It prints one line per sample: the message, the version, the bytes that Kafka
// encodes, and the expected `Debug` output of the Rust type.

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.HexFormat;
import java.util.List;
import java.util.Properties;
import java.util.Random;
import java.util.UUID;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.ObjectSerializationCache;

public class KafkaSamples {
    static final JsonNodeFactory JSON = JsonNodeFactory.instance;

    /** A value as input for Kafka's JSON converter, and as Rust prints it. */
    record Value(JsonNode json, String debug) {}

    /** FULL sets every field, SPARSE leaves out what it can, and MIXED decides for each field. */
    enum Mode { FULL, SPARSE, MIXED }

    final JsonNode definition;
    final int version;
    final Mode mode;
    final Random random;

    KafkaSamples(JsonNode definition, int version, Mode mode) {
        this.definition = definition;
        this.version = version;
        this.mode = mode;
        this.random = new Random((definition.get("name").asText() + version + mode).hashCode());
    }

    public static void main(String[] apis) throws Exception {
        Properties build = new Properties();
        build.load(Message.class.getResourceAsStream("/kafka/kafka-version.properties"));
        System.out.println("# Encoded by Apache Kafka " + build.getProperty("version")
            + " from random values (tests/codegen/KafkaSamples.java): message, version, bytes, fields.");
        ObjectMapper mapper = new ObjectMapper().enable(JsonParser.Feature.ALLOW_COMMENTS);
        for (String api : apis) {
            for (String name : List.of(api + "Request", api + "Response")) {
                JsonNode definition = mapper.readTree(Message.class.getResource("/common/message/" + name + ".json"));
                for (int version = 0; version < 100; version++) {
                    for (Mode mode : Mode.values()) {
                        if (contains(definition, "validVersions", version)) {
                            new KafkaSamples(definition, version, mode).print(name);
                        }
                    }
                }
            }
        }
    }

    void print(String name) throws Exception {
        Value value = struct(name, definition.get("fields"), true);
        Message message = (Message) Class.forName("org.apache.kafka.common.message." + name + "DataJsonConverter")
            .getMethod("read", JsonNode.class, short.class).invoke(null, value.json, (short) version);
        ObjectSerializationCache cache = new ObjectSerializationCache();
        ByteBuffer bytes = ByteBuffer.allocate(message.size(cache, (short) version));
        message.write(new ByteBufferAccessor(bytes), cache, (short) version);
        System.out.println(name + " " + version + " " + HexFormat.of().formatHex(bytes.array()) + " " + value.debug);
    }

    Value struct(String name, JsonNode fields, boolean isPresent) {
        ObjectNode json = JSON.objectNode();
        List<String> debug = new ArrayList<>();
        for (JsonNode field : fields) {
            if (!isInAnyVersion(field)) continue;
            boolean isSet = isPresent && contains(field, "versions", version) && !(field.has("tag") && isOmitted());
            Value value = isSet ? field(field) : new Value(null, defaultValue(field));
            String fieldName = field.get("name").asText();
            if (isSet) json.set(Character.toLowerCase(fieldName.charAt(0)) + fieldName.substring(1), value.json);
            String snakeCase = fieldName.replaceAll("(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_");
            debug.add(snakeCase.toLowerCase() + ": " + value.debug);
        }
        return new Value(json, name + " { " + String.join(", ", debug) + " }");
    }

    Value field(JsonNode field) {
        if (contains(field, "nullableVersions", version) && isOmitted()) return new Value(JSON.nullNode(), "None");
        String type = field.get("type").asText();
        Value value = type.startsWith("[]") ? array(field, type.substring(2)) : element(field, type);
        return field.has("nullableVersions") ? new Value(value.json, "Some(" + value.debug + ")") : value;
    }

    Value array(JsonNode field, String type) {
        ArrayNode json = JSON.arrayNode();
        List<String> debug = new ArrayList<>();
        int count = switch (mode) { case FULL -> 1; case SPARSE -> 0; case MIXED -> random.nextInt(3); };
        for (int i = 0; i < count; i++) {
            Value element = element(field, type);
            json.add(element.json);
            debug.add(element.debug);
        }
        return new Value(json, debug.toString());
    }

    Value element(JsonNode field, String type) {
        long number = random.nextLong();
        String word = Long.toString(number >>> 40, 36);
        JsonNode json;
        switch (type) {
            case "bool" -> json = JSON.booleanNode(number < 0);
            case "int8" -> json = JSON.numberNode((byte) number);
            case "int16" -> json = JSON.numberNode((short) number);
            case "uint16" -> json = JSON.numberNode((int) number & 0xffff);
            case "int32" -> json = JSON.numberNode((int) number);
            case "int64" -> json = JSON.numberNode(number);
            // From 127 bytes on, a compact length takes two bytes.
            case "string" -> json = JSON.textNode(random.nextInt(40) == 0 ? word.repeat(40) : word);
            case "bytes", "records" -> { return new Value(JSON.binaryNode(word.getBytes()), "b\"" + word + "\""); }
            case "uuid" -> {
                long low = random.nextLong();
                return new Value(JSON.textNode(new Uuid(number, low).toString()), new UUID(number, low).toString());
            }
            default -> { return struct(type, fieldsOf(field, type), true); }
        }
        return new Value(json, json.toString());
    }

    String defaultValue(JsonNode field) {
        String type = field.get("type").asText();
        String given = field.path("default").asText();
        if (given.equals("null")) return "None";
        String value = switch (type) {
            case "bool" -> String.valueOf(given.equals("true"));
            case "int8", "int16", "uint16", "int32", "int64" -> given.isEmpty() ? "0" : Long.decode(given).toString();
            case "string" -> "\"" + given + "\"";
            case "bytes", "records" -> "b\"\"";
            case "uuid" -> new UUID(0, 0).toString();
            default -> type.startsWith("[]") ? "[]" : struct(type, fieldsOf(field, type), false).debug;
        };
        return field.has("nullableVersions") ? "Some(" + value + ")" : value;
    }

    JsonNode fieldsOf(JsonNode field, String type) {
        for (JsonNode common : definition.path("commonStructs")) {
            if (common.get("name").asText().equals(type)) return common.get("fields");
        }
        return field.get("fields");
    }

    boolean isOmitted() {
        return mode == Mode.SPARSE || mode == Mode.MIXED && random.nextBoolean();
    }

    /** Definitions keep the fields of versions that Kafka has removed. The Rust types do not have those. */
    boolean isInAnyVersion(JsonNode field) {
        for (int version = 0; version < 100; version++) {
            if (contains(definition, "validVersions", version) && contains(field, "versions", version)) return true;
        }
        return false;
    }

    static boolean contains(JsonNode node, String key, int version) {
        String range = node.path(key).asText("none");
        if (range.equals("none")) return false;
        if (range.endsWith("+")) return version >= Integer.parseInt(range.substring(0, range.length() - 1));
        String[] bounds = range.split("-");
        return Integer.parseInt(bounds[0]) <= version && version <= Integer.parseInt(bounds[bounds.length - 1]);
    }
}

"""Prints samples.json: values that Confluent's serializers wrote, and the schemas that they registered.

Needs `pip install 'confluent-kafka[avro,json,protobuf]' grpcio-tools googleapis-common-protos`.
"""

import datetime, decimal, importlib, json, os, pathlib, sys, tempfile, uuid

import grpc_tools.protoc
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import json_format, wrappers_pb2
from google.type import date_pb2

registry = SchemaRegistryClient.new_client({"url": "mock://"})
values: dict[str, str] = {}
responses: dict[str, dict] = {}


def record_response(path: str, schema: Schema) -> None:
    responses[path] = {"schema": schema.schema_str}
    if schema.schema_type != "AVRO":
        responses[path]["schemaType"] = schema.schema_type
    for it in schema.references or []:
        responses[path].setdefault("references", []).append(it.to_dict())
        subject = it.subject.replace("/", "%2F")
        record_response(f"/subjects/{subject}/versions/{it.version}", registry.get_version(it.subject, it.version).schema)


def sample(name: str, serializer, value) -> None:
    data = serializer(value, SerializationContext(name, MessageField.VALUE))
    values[name] = data.hex()
    schema_id = int.from_bytes(data[1:5], "big")
    record_response(f"/schemas/ids/{schema_id}", registry.get_schema(schema_id))


def avro_record(name: str, **fields) -> str:
    fields = [{"name": field, "type": kind} for field, kind in fields.items()]
    return json.dumps({"type": "record", "namespace": "shop", "name": name, "fields": fields})


def logical(kind: str, logical_type: str, **more) -> dict:
    return {"type": kind, "logicalType": logical_type, **more}


money = avro_record("Money", amount=logical("bytes", "decimal", precision=12, scale=2))
registry.register_schema("shop/money", Schema(money, "AVRO"))
order = avro_record(
    "Order",
    id="long",
    note=["null", "string"],
    total="Money",
    at=logical("long", "timestamp-millis"),
    day=logical("int", "date"),
    trace=logical("string", "uuid"),
    state={"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]},
    scores={"type": "map", "values": "double"},
    raw="bytes",
    parts={"type": "array", "items": "Order"},
)
part = {
    "id": 2**53 + 1, "note": None, "total": {"amount": decimal.Decimal("-0.05")},
    "at": datetime.datetime(2024, 2, 29, 12, 0, 0, 5000, datetime.timezone.utc), "day": datetime.date(1969, 12, 31),
    "trace": uuid.UUID(int=1), "state": "PAID", "scores": {"b": float("nan"), "a": 0.5}, "raw": b"\0\xff", "parts": [],
}
order = Schema(order, "AVRO", [SchemaReference("shop.Money", "shop/money", 1)])
sample("avro", AvroSerializer(registry, order), {**part, "note": "<b>é", "scores": {}, "parts": [part]})
sample("avro-string", AvroSerializer(registry, '"string"'), "key")
sample("avro-bytes", AvroSerializer(registry, '"bytes"'), b"\x01\x02")
sample("json", JSONSerializer('{"title": "Order", "type": "object"}', registry), {"id": 2**64 + 1})

os.chdir(tempfile.mkdtemp())
pathlib.Path("money.proto").write_text('syntax = "proto3"; package shop; message Money { int64 cents = 1; }')
pathlib.Path("order.proto").write_text("""syntax = "proto3"; package shop;
import "money.proto"; import "google/protobuf/timestamp.proto";
message Order { uint64 order_id = 1; Money total = 2; google.protobuf.Timestamp at = 3; bool is_paid = 4; }
message Batch { map<string, string> labels = 1; message Line { string sku = 1; } }""")
includes = pathlib.Path(grpc_tools.__file__).parent / "_proto"
assert grpc_tools.protoc.main(["protoc", "-I.", f"-I{includes}", "--python_out=.", "money.proto", "order.proto"]) == 0
sys.path.insert(0, ".")
messages = importlib.import_module("order_pb2")
order = messages.Order(order_id=2**64 - 1, total={"cents": -5}, at={"seconds": 86400})
sample("protobuf", ProtobufSerializer(messages.Order, registry), order)
sample("protobuf-nested", ProtobufSerializer(messages.Batch.Line, registry), messages.Batch.Line(sku="x"))

# Debezium's envelope for a server with a hyphen, with a column name that the specification forbids.
row = {"type": "record", "name": "Value", "fields": [
    {"name": "größe", "type": {"type": "int", "connect.type": "int16"}},
    {"name": "price", "type": ["null", logical("bytes", "decimal", precision=64, scale=2)], "default": None},
    {"name": "wide", "type": logical("fixed", "decimal", name="Wide", size=20, precision=40, scale=1)},
    {"name": "opens", "type": logical("int", "time-millis")},
    {"name": "local", "type": logical("long", "local-timestamp-micros")},
]}
envelope = {"type": "record", "name": "Envelope", "namespace": "shop-db.public.1st", "fields": [
    {"name": "before", "type": ["null", row]}, {"name": "after", "type": ["null", "Value"]},
]}
after = {
    "größe": -3, "price": decimal.Decimal("19.90"), "wide": decimal.Decimal("-" + "9" * 39 + ".5"),
    "opens": datetime.time(8, 30), "local": datetime.datetime(1969, 12, 31, 23, 59, 59, 999999),
}
sample("avro-debezium", AvroSerializer(registry, json.dumps(envelope)), {"before": None, "after": after})
events = [json.loads(avro_record(name, order="int")) for name in ["Created", "Canceled"]]
union = json.dumps({"type": "array", "items": ["null", "long", "string", *events]})
sample("avro-union", AvroSerializer(registry, union), [None, 1, "1", ("shop.Created", {"order": 1}), ("shop.Canceled", {"order": 1})])
node = None
for _ in range(200):
    node = {"next": node}
sample("avro-recursive", AvroSerializer(registry, avro_record("Node", next=["null", "Node"])), node)

# These samples also have the text of their schema, and the JSON of Google's implementation.
sources: dict[str, str] = {}
mappings: dict[str, dict] = {}
site = pathlib.Path(date_pb2.__file__).parents[2]


def compile_proto(name: str, source: str):
    sources[f"protobuf-{name}"] = source
    pathlib.Path(f"{name}.proto").write_text(source)
    assert grpc_tools.protoc.main(["protoc", "-I.", f"-I{includes}", f"-I{site}", "--python_out=.", f"{name}.proto"]) == 0
    importlib.invalidate_caches()
    return importlib.import_module(f"{name}_pb2")


def mapped_sample(name: str, message) -> None:
    sample(f"protobuf-{name}", ProtobufSerializer(type(message), registry), message)
    options = {"preserving_proto_field_name": True, "always_print_fields_with_no_presence": True}
    mappings[f"protobuf-{name}"] = json_format.MessageToDict(message, **options)


def fill(message):
    for field in message.DESCRIPTOR.fields:
        value = "text" if field.type == field.TYPE_STRING else field.number
        if field.message_type:
            fill(getattr(message, field.name))
        elif field.is_repeated:
            getattr(message, field.name).append(value)
        else:
            setattr(message, field.name, field.enum_type.values[-1].number if field.enum_type else value)
    return message


files = [importlib.import_module(f"google.type.{it.stem}_pb2").DESCRIPTOR for it in sorted(site.glob("google/type/*.proto"))]
types = [it for file in files for it in [*file.message_types_by_name.values(), *file.enum_types_by_name.values()]]
imports = "".join(f'import "{file.name}"; ' for file in files)
fields = "".join(f"{it.full_name} f{number} = {number}; " for number, it in enumerate(types, 1))
mapped_sample("types", fill(compile_proto("types", f'syntax = "proto3"; {imports}message Types {{ {fields}}}').Types()))

editions = compile_proto("editions", """edition = "2024"; package editions;
import option "google/protobuf/java_features.proto";
option features.message_encoding = DELIMITED; option features.(pb.java).legacy_closed_enum = true;
export message Outer { reserved old; local message Inner { sint32 n = 1; }
  int32 unset = 1; int32 zero = 2; int32 implicit = 3 [features.field_presence = IMPLICIT];
  Inner delimited = 4; Inner prefixed = 5 [features = { message_encoding: LENGTH_PREFIXED }]; repeated Inner list = 6;
  map<int32, Inner> map = 7; repeated int32 expanded = 8 [features.repeated_field_encoding = EXPANDED];
  enum State { A = 0; B = -0x10; } State state = 9; }""")
inner = {"n": -1}
mapped_sample("editions", editions.Outer(zero=0, delimited=inner, prefixed=inner, list=[inner], map={1: inner}, expanded=[1, 2], state="B"))

legacy = compile_proto("legacy", """syntax = "proto2"; package legacy;
message Old { required string id = 1 [default = "a;]\\""]; optional int32 unset = 2 [default = 5];
  repeated group Line = 3 { optional bytes raw = 4; } oneof choice { double d = 5; bool b = 6; } extensions 100 to max; }
extend Old { optional string note = 100; } service Api { rpc Get(Old) returns (Old) { option deprecated = true; } }""")
old = legacy.Old(id="x", line=[{"raw": b"\xff"}], d=float("-inf"))
old.Extensions[legacy.note] = "extended"
mapped_sample("legacy", old)

known = compile_proto("known", """syntax = "proto3"; package known; import "google/protobuf/any.proto";
import "google/protobuf/struct.proto"; import "google/protobuf/wrappers.proto";
message Known { repeated google.protobuf.Any any = 1; google.protobuf.Struct struct = 2;
  google.protobuf.Int32Value zero = 3; optional string unset = 4; }""")
message = known.Known(struct={"a": [None, "b", True]}, zero={})
for content in [known.Known(), wrappers_pb2.StringValue(value="wrapped"), date_pb2.Date(year=2024)]:
    message.any.add().Pack(content)
mapped_sample("known", message)

print(json.dumps({"values": values, "responses": responses, "sources": sources, "mappings": mappings}, indent=1))

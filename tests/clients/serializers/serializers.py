"""Confluent's Python serializers, behind the line protocol of ../tests/serializers.rs."""

import json
import sys
from typing import Any

from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    SchemaRegistryError,
    header_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import (
    ProtobufDeserializer,
    ProtobufSerializer,
)
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, json_format, message_factory
from google.protobuf.descriptor_pool import DescriptorPool

HEADER = "__value_schema_id"

Request = dict[str, Any]


def serialize(client: SchemaRegistryClient, request: Request) -> object:
    value, config = request["value"], {}
    if request["usesHeader"]:
        config["schema.id.serializer"] = header_schema_id_serializer
    serializer: Any
    if request["format"] == "AVRO":
        serializer = AvroSerializer(client, schema(client, request), conf=config)
    elif request["format"] == "JSON":
        serializer = JSONSerializer(schema(client, request), client, conf=config)
    else:
        order = message_class(request)
        serializer = ProtobufSerializer(order, client, conf=config)
        value = json_format.ParseDict(value, order())
    headers: dict[str, Any] = {}
    context = SerializationContext(request["topic"], MessageField.VALUE, headers)
    payload = serializer(value, context)
    return {"payload": payload.hex(), "header": headers.get(HEADER, b"").hex()}


def deserialize(client: SchemaRegistryClient, request: Request) -> object:
    deserializer: Any
    if request["format"] == "AVRO":
        deserializer = AvroDeserializer(client)
    elif request["format"] == "JSON":
        deserializer = JSONDeserializer(None, schema_registry_client=client)
    else:
        order = message_class(request)
        deserializer = ProtobufDeserializer(order, schema_registry_client=client)
    record = request["record"]
    headers: Any = record["header"] and {HEADER: bytes.fromhex(record["header"])}
    context = SerializationContext(request["topic"], MessageField.VALUE, headers)
    value = deserializer(bytes.fromhex(record["payload"]), context)
    return value if isinstance(value, dict) else json_format.MessageToDict(value)


def schema(client: SchemaRegistryClient, request: Request) -> Schema:
    """Registers the referenced schema. The serializer registers the returned one."""
    name, subject = request["reference"]["name"], request["reference"]["subject"]
    referenced = Schema(request["reference"]["schema"], request["format"])
    client.register_schema(subject, referenced)
    version = client.lookup_schema(subject, referenced).version
    reference = SchemaReference(name, subject, version)
    return Schema(request["schema"], request["format"], [reference])


def message_class(request: Request) -> Any:
    descriptors, pool = bytes.fromhex(request["descriptors"]), DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(descriptors).file:
        pool.AddSerializedFile(file.SerializeToString())
    return message_factory.GetMessageClass(pool.FindMessageTypeByName("shop.Order"))


def respond(request: Request) -> object:
    operation = serialize if request["operation"] == "serialize" else deserialize
    config = {
        "url": request["url"],
        "ssl.ca.location": request["ca"],
        "basic.auth.user.info": f"{request['user']}:{request['password']}",
    }
    try:
        with SchemaRegistryClient(config) as client:
            return {"result": operation(client, request)}
    except SchemaRegistryError as error:
        return {"errorCode": error.error_code, "message": error.error_message}


for line in sys.stdin:
    print(json.dumps(respond(json.loads(line))), flush=True)

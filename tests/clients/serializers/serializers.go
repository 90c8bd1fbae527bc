// Confluent's Go serializers, behind the line protocol of tests/clients/tests/serializers.rs.
//
// It also compiles the .proto files for all languages, so that the test needs no protoc.
package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/bufbuild/protocompile"
	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/rest"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/avrov2"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/jsonschema"
	"github.com/confluentinc/confluent-kafka-go/v2/schemaregistry/serde/protobuf"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

type request struct {
	Operation, URL, CA, User, Password string
	Format, Topic, Schema, Descriptors string
	Reference                          struct{ Name, Subject, Schema string }
	Files                              map[string]string
	Value                              json.RawMessage
	UsesHeader                         bool
	Record                             record
}

type record struct {
	Payload string `json:"payload"`
	Header  string `json:"header"`
}

// The type from which the serializers derive a schema, if the request has none.
type order struct {
	Note     string   `avro:"note" json:"note"`
	Total    float64  `avro:"total" json:"total"`
	Tags     []string `avro:"tags" json:"tags"`
	Customer customer `avro:"customer" json:"customer"`
}

type customer struct {
	Name   string `avro:"name" json:"name"`
	Active bool   `avro:"active" json:"active"`
}

func main() {
	operations := map[string]func(request) (any, error){"compile": compile, "serialize": serialize, "deserialize": deserialize}
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var next request
		check(input.Decode(&next))
		result, err := operations[next.Operation](next)
		response := map[string]any{"result": result}
		if rejection, ok := errors.AsType[*rest.Error](err); ok {
			response = map[string]any{"errorCode": rejection.Code, "message": rejection.Message}
		} else {
			check(err)
		}
		check(json.NewEncoder(os.Stdout).Encode(response))
	}
}

// compile returns the FileDescriptorSet of shop/order.proto, with its imports first.
func compile(r request) (any, error) {
	sources := &protocompile.SourceResolver{Accessor: protocompile.SourceAccessorFromMap(r.Files)}
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(sources)}
	file := must(compiler.Compile(context.Background(), "shop/order.proto"))[0]
	var set descriptorpb.FileDescriptorSet
	for index := range file.Imports().Len() {
		set.File = append(set.File, protodesc.ToFileDescriptorProto(file.Imports().Get(index).FileDescriptor))
	}
	set.File = append(set.File, protodesc.ToFileDescriptorProto(file))
	return hex.EncodeToString(must(proto.Marshal(&set))), nil
}

func serialize(r request) (any, error) {
	client := connect(r)
	config := *serde.NewSerializerConfig()
	var value any = &order{}
	if r.Schema != "" {
		// These serializers derive no references from a type, so the application registers the schema.
		id, err := register(client, r)
		if err != nil {
			return nil, err
		}
		config.AutoRegisterSchemas, config.UseSchemaID, value = false, id, &map[string]any{}
	}
	var serializer serde.Serializer
	var base *serde.BaseSerializer
	switch r.Format {
	case "AVRO":
		avro := must(avrov2.NewSerializer(client, serde.ValueSerde, &avrov2.SerializerConfig{SerializerConfig: config}))
		serializer, base = avro, &avro.BaseSerializer
		check(json.Unmarshal(r.Value, value))
	case "JSON":
		text := must(jsonschema.NewSerializer(client, serde.ValueSerde, &jsonschema.SerializerConfig{SerializerConfig: config}))
		serializer, base = text, &text.BaseSerializer
		check(json.Unmarshal(r.Value, value))
	case "PROTOBUF":
		binary := must(protobuf.NewSerializer(client, serde.ValueSerde, protobuf.NewSerializerConfig()))
		message := newMessage(r)
		serializer, base, value = binary, &binary.BaseSerializer, message
		check(protojson.Unmarshal(r.Value, message))
	}
	if r.UsesHeader {
		base.SchemaIDSerializer = serde.HeaderSchemaIDSerializer
	}
	headers, payload, err := serializer.SerializeWithHeaders(r.Topic, value)
	result := record{Payload: hex.EncodeToString(payload)}
	for _, header := range headers {
		result.Header = hex.EncodeToString(header.Value)
	}
	return result, err
}

func register(client schemaregistry.Client, r request) (int, error) {
	referenced := schemaregistry.SchemaInfo{Schema: r.Reference.Schema, SchemaType: r.Format}
	registered, err := client.RegisterFullResponse(r.Reference.Subject, referenced, false)
	if err != nil {
		return 0, err
	}
	references := []schemaregistry.Reference{{Name: r.Reference.Name, Subject: r.Reference.Subject, Version: registered.Version}}
	schema := schemaregistry.SchemaInfo{Schema: r.Schema, SchemaType: r.Format, References: references}
	return client.Register(r.Topic+"-value", schema, false)
}

func deserialize(r request) (any, error) {
	client := connect(r)
	var headers []kafka.Header
	if r.Record.Header != "" {
		headers = []kafka.Header{{Key: serde.ValueSchemaIDHeader, Value: must(hex.DecodeString(r.Record.Header))}}
	}
	var deserializer serde.Deserializer
	var value any = &map[string]any{}
	switch r.Format {
	case "AVRO":
		deserializer = must(avrov2.NewDeserializer(client, serde.ValueSerde, avrov2.NewDeserializerConfig()))
	case "JSON":
		deserializer = must(jsonschema.NewDeserializer(client, serde.ValueSerde, jsonschema.NewDeserializerConfig()))
	case "PROTOBUF":
		deserializer = must(protobuf.NewDeserializer(client, serde.ValueSerde, protobuf.NewDeserializerConfig()))
		value = newMessage(r)
	}
	err := deserializer.DeserializeWithHeadersInto(r.Topic, headers, must(hex.DecodeString(r.Record.Payload)), value)
	if message, ok := value.(proto.Message); ok {
		value = json.RawMessage(must(protojson.Marshal(message)))
	}
	return value, err
}

func connect(r request) schemaregistry.Client {
	config := schemaregistry.NewConfigWithBasicAuthentication(r.URL, r.User, r.Password)
	config.SslCaLocation = r.CA
	return must(schemaregistry.NewClient(config))
}

func newMessage(r request) proto.Message {
	var set descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(hex.DecodeString(r.Descriptors)), &set))
	descriptor := must(must(protodesc.NewFiles(&set)).FindDescriptorByName("shop.Order"))
	return dynamicpb.NewMessage(descriptor.(protoreflect.MessageDescriptor))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

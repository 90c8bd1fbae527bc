// Confluent's JavaScript serializers, behind the line protocol of ../tests/serializers.rs.

const fs = require('node:fs')
const https = require('node:https')
const readline = require('node:readline')
const protobuf = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
const confluent = require('@confluentinc/schemaregistry')

const { SerdeType, VALUE_SCHEMA_ID_HEADER } = confluent

/** @typedef {Record<string, any>} Request */

/** @param {confluent.Client} client @param {Request} request */
async function serialize(client, request) {
  /** @type {confluent.SerializerConfig} */
  const config = request.schema ? { useSchemaId: await register(client, request) } : { autoRegisterSchemas: true }
  if (request.usesHeader) config.schemaIdSerializer = confluent.HeaderSchemaIdSerializer
  /** @type {Record<string, Buffer>} */
  const headers = {}
  let payload
  if (request.format === 'PROTOBUF') {
    const order = messageType(request)
    const registry = protobuf.createMutableRegistry(order)
    const serializer = new confluent.ProtobufSerializer(client, SerdeType.VALUE, { ...config, registry })
    payload = await serializer.serialize(request.topic, protobuf.fromJson(order, request.value), headers)
  } else {
    const Serializer = request.format === 'AVRO' ? confluent.AvroSerializer : confluent.JsonSerializer
    payload = await new Serializer(client, SerdeType.VALUE, config).serialize(request.topic, request.value, headers)
  }
  return { payload: payload.toString('hex'), header: headers[VALUE_SCHEMA_ID_HEADER]?.toString('hex') ?? '' }
}

/**
 * Registers the schema and its reference, because the serializers derive no references from a value.
 * @param {confluent.Client} client @param {Request} request
 */
async function register(client, { topic, format, schema, reference: { name, subject, schema: text } }) {
  const referenced = { schemaType: format, schema: text }
  await client.register(subject, referenced, false)
  const version = await client.getVersion(subject, referenced, false, false)
  return client.register(`${topic}-value`, { schemaType: format, schema, references: [{ name, subject, version }] }, false)
}

/** @param {confluent.Client} client @param {Request} request */
async function deserialize(client, request) {
  const { format, topic, record } = request
  const headers = record.header ? { [VALUE_SCHEMA_ID_HEADER]: Buffer.from(record.header, 'hex') } : {}
  const Deserializer = format === 'AVRO' ? confluent.AvroDeserializer
    : format === 'JSON' ? confluent.JsonDeserializer : confluent.ProtobufDeserializer
  const value = await new Deserializer(client, SerdeType.VALUE, {}).deserialize(topic, Buffer.from(record.payload, 'hex'), headers)
  return format === 'PROTOBUF' ? protobuf.toJson(messageType(request), value) : value
}

/** @param {Request} request */
function messageType(request) {
  const files = protobuf.fromBinary(FileDescriptorSetSchema, Buffer.from(request.descriptors, 'hex'))
  return /** @type {protobuf.DescMessage} */ (protobuf.createFileRegistry(files).getMessage('shop.Order'))
}

/** @param {Request} request */
async function respond(request) {
  const client = new confluent.SchemaRegistryClient({
    baseURLs: request.url.split(','),
    createAxiosDefaults: { httpsAgent: new https.Agent({ ca: fs.readFileSync(request.ca) }) },
    basicAuthCredentials: { credentialsSource: 'USER_INFO', userInfo: `${request.user}:${request.password}` },
  })
  try {
    return { result: await (request.operation === 'serialize' ? serialize : deserialize)(client, request) }
  } catch (error) {
    if (error instanceof confluent.RestError) return { errorCode: error.errorCode, message: error.message }
    throw error
  }
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    console.log(JSON.stringify(await respond(JSON.parse(line))))
  }
}

main().catch(error => { console.error(error); process.exit(1) })

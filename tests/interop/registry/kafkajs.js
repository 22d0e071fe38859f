// KafkaJS's registry client with all three formats: node kafkajs.js BOOTSTRAP URL
const assert = require('node:assert/strict')
const { SchemaRegistry, SchemaType } = require('@kafkajs/confluent-schema-registry')

const client = () => new SchemaRegistry({ host: process.argv[3] })
const record = (name, ...fields) => JSON.stringify({ type: 'record', namespace: 'shop', name, fields })
const closed = (properties, more) =>
  JSON.stringify({ type: 'object', additionalProperties: false, properties, ...more })
const proto = (text) => `syntax = "proto3"; package shop; ${text}`
const ADDRESS = 'https://shop.example/address'

const FORMATS = {
  [SchemaType.AVRO]: {
    name: 'shop.Address',
    address: record('Address', { name: 'city', type: 'string' }),
    order: (n) =>
      record('Order', { name: 'to', type: 'shop.Address' },
        ...(n ? [{ name: 'n', type: n, default: n === 'string' ? '' : 0 }] : [])),
    number: 'int',
  },
  [SchemaType.JSON]: {
    name: ADDRESS,
    address: closed({ city: { type: 'string' } }, { $id: ADDRESS }),
    order: (n) => closed({ to: { $ref: ADDRESS }, ...(n && { n: { type: n } }) }),
    number: 'integer',
  },
  [SchemaType.PROTOBUF]: {
    name: 'address.proto',
    address: proto('message Address { string city = 1; }'),
    order: (n) => proto(`import "address.proto"; message Order { Address to = 1; ${n ? `${n} n = 2;` : ''} }`),
    number: 'int32',
  },
}

async function main() {
  for (const [type, { name, address, order, number }] of Object.entries(FORMATS)) {
    const subject = `${type}-value`
    await client().register({ type, schema: address }, { subject: `${type}-address` })
    const references = [{ name, subject: `${type}-address`, version: 1 }]
    const register = (n) => client().register({ type, schema: order(n), references }, { subject })
    let id
    for (const [n, value] of [[null, { to: { city: 'Köln' } }], [number, { to: { city: 'Bonn' }, n: 7 }]]) {
      id = (await register(n)).id
      const decoded = await client().decode(await client().encode(id, value))
      assert.deepEqual(JSON.parse(JSON.stringify(decoded)), value)
    }
    assert.equal(await client().getLatestSchemaId(subject), id)
    assert.equal(await client().getRegistryId(subject, 2), id)
    await assert.rejects(register('string'), { status: 409 })
  }
  const plain = { type: SchemaType.AVRO, schema: FORMATS.AVRO.address }
  assert.equal(await client().getRegistryIdBySchema('AVRO-address', plain), 1)
}

main().catch((error) => {
  console.error(error)
  process.exit(1)
})

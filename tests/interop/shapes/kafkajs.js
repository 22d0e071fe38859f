// KafkaJS as a consumer of the tests: see __init__.py.
const { Kafka, logLevel } = require('kafkajs')

const [brokers, , , groupId, ...topics] = process.argv.slice(3)
const shown = data => (data === null ? 'null' : data.toString('hex'))

async function main() {
  const kafka = new Kafka({ brokers: brokers.split(','), logLevel: logLevel.NOTHING })
  const readUncommitted = process.env.ISOLATION_LEVEL === 'read_uncommitted'
  const consumer = kafka.consumer({ groupId, readUncommitted })
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    console.error(payload.error)
    if (!payload.restart) process.exit(1)
  })
  process.stdin.on('end', () => consumer.disconnect()).resume()
  await consumer.connect()
  await consumer.subscribe({ topics, fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ topic, partition, message: { offset, timestamp, key, value } }) => {
      console.log([topic, partition, offset, timestamp, shown(key), shown(value)].join(' '))
      if (process.env.PAUSES) {
        const all = topics.map(topic => ({ topic }))
        consumer.pause(all)
        consumer.resume(all)
      }
    },
  })
}

main()

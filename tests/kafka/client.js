// kafkajs with its defaults. Usage: client.js produce|consume|transact BROKERS TOPIC, with one record for each line.
import process from 'node:process';
import { createInterface } from 'node:readline';
import { Kafka, logLevel } from 'kafkajs';

const [mode, brokers, topic] = process.argv.slice(2);
const kafka = new Kafka({ brokers: brokers.split(','), logLevel: logLevel.NOTHING });

if (mode === 'produce') {
    const producer = kafka.producer();
    await producer.connect();
    for await (const value of createInterface({ input: process.stdin })) {
        await producer.send({ topic, messages: [{ key: value, value }] });
    }
    await producer.disconnect();
} else if (mode === 'transact') {
    await kafka.producer({ transactionalId: 'kafkajs' }).transaction();
} else {
    const consumer = kafka.consumer({ groupId: 'readers' });
    await consumer.subscribe({ topic, fromBeginning: true });
    await consumer.run({ eachMessage: async ({ message }) => console.log(message.value.toString()) });
}

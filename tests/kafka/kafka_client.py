"""The Python clients with their defaults, and one record for each line.

Usage: kafka_client.py confluent|python produce|consume BROKERS TOPIC
"""

import sys

import confluent_kafka
import kafka

library, mode, brokers, topic = sys.argv[1:]
values = (line.strip() for line in sys.stdin.buffer)

if (library, mode) == ("confluent", "produce"):
    producer = confluent_kafka.Producer({"bootstrap.servers": brokers})
    for value in values:
        producer.produce(topic, value, value)
    producer.flush()
elif mode == "produce":
    producer = kafka.KafkaProducer(bootstrap_servers=brokers)
    for value in values:
        producer.send(topic, value, value)
    producer.flush()
elif library == "confluent":
    consumer = confluent_kafka.Consumer(
        {"bootstrap.servers": brokers, "group.id": "readers", "auto.offset.reset": "earliest"}
    )
    consumer.subscribe([topic])
    while (message := consumer.poll()) is not None:
        print(message.error() or message.value().decode(), flush=True)
else:
    for message in kafka.KafkaConsumer(
        topic, bootstrap_servers=brokers, group_id="readers", auto_offset_reset="earliest"
    ):
        print(message.value.decode(), flush=True)

"""aiokafka with its defaults, and one record for each line. Usage: kafka_aio.py produce|consume BROKERS TOPIC"""

import asyncio
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer


async def main(mode: str, brokers: str, topic: str) -> None:
    if mode == "produce":
        async with AIOKafkaProducer(bootstrap_servers=brokers) as producer:
            while line := await asyncio.to_thread(sys.stdin.buffer.readline):
                await producer.send_and_wait(topic, line.strip(), line.strip())
    else:
        settings = {"bootstrap_servers": brokers, "group_id": "readers", "auto_offset_reset": "earliest"}
        async with AIOKafkaConsumer(topic, **settings) as consumer:
            async for message in consumer:
                print(message.value.decode(), flush=True)


asyncio.run(main(*sys.argv[1:]))

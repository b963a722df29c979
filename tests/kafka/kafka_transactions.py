"""An application that asks for transactions ends at once, with an error that names them."""

import asyncio
import subprocess
from collections.abc import Callable
from pathlib import Path

import aiokafka
import kafka
from confluent_kafka import Producer

from kafka_fleet import BROKERS, CONFIG, Fleet
from rig import DEADLINE_S

TOPIC = "news"


def failure(call: Callable[[], object]) -> str:
    try:
        call()
    except Exception as error:
        return repr(error)
    raise AssertionError("it has succeeded")


def transactions_are_refused(quix: list[str], kafkajs: list[str], directory: Path) -> None:
    async def start_aiokafka() -> None:
        producer = aiokafka.AIOKafkaProducer(bootstrap_servers=BROKERS, transactional_id="aiokafka")
        try:
            await asyncio.wait_for(producer.start(), DEADLINE_S)
        finally:
            await producer.stop()

    def error_of(command: list[str]) -> str:
        ended = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
        assert ended.returncode != 0
        return ended.stderr

    Fleet(directory).create(TOPIC, 1)
    confluent = Producer(CONFIG | {"transactional.id": "confluent"})
    assert "this broker has no transactions" in failure(lambda: confluent.init_transactions(DEADLINE_S))
    python = kafka.KafkaProducer(bootstrap_servers=BROKERS, transactional_id="python")
    assert "TransactionalIdAuthorizationFailed" in failure(python.init_transactions)
    assert "TransactionalIdAuthorizationFailed" in failure(lambda: asyncio.run(start_aiokafka()))
    assert "this broker has no transactions" in error_of([*quix, BROKERS, TOPIC, f"{directory}/state", "exactly-once"])
    # kafkajs only logs the cause, and throws that it has found no coordinator.
    logging = ["env", "KAFKAJS_LOG_LEVEL=error", *kafkajs]
    assert "Transactional Id authorization failed" in error_of([*logging, "transact", BROKERS, TOPIC])
    logs = "".join(log.read_text() for log in directory.glob("broker*.out"))
    assert 'asks for transactions, which this broker lacks, with the id "confluent"' in logs

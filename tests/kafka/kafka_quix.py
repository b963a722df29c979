"""A stateless Quix Streams application, which prints each record and copies it to another topic.

Usage: kafka_quix.py consume BROKERS TOPIC
"""

import sys
import tempfile

from quixstreams import Application

_mode, brokers, topic = sys.argv[1:]
with tempfile.TemporaryDirectory() as state:
    application = Application(brokers, consumer_group="readers", auto_offset_reset="earliest", state_dir=state)
    records = application.dataframe(application.topic(topic, value_deserializer="str"))
    records.update(lambda value: print(value, flush=True))
    records.to_topic(application.topic("copies", value_serializer="str"))
    application.run()

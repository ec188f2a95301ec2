"""Writes the input of TestFrozenBrokers with librdkafka, until standard input is closed.

Usage: frozen_producer.py BOOTSTRAP [NAME=VALUE...]. Without settings it writes the shop's topics, and otherwise only delays.
"""
import select, sys, time
from confluent_kafka import Producer

settings = dict(setting.split("=") for setting in sys.argv[2:])
producer = Producer({"bootstrap.servers": sys.argv[1], **settings})
name = "tuned-librdkafka" if settings else "librdkafka"
step = 0
while not select.select([sys.stdin], [], [], 0.4)[0]:
    step += 1
    producer.produce("delays", f"{name} {int(time.time() * 1000)}", str(step))
    if not settings:  # a customer signs up, orders two seconds later, and usually pays after two more
        producer.produce("customers", "city", str(step))
        if step > 5:
            producer.produce("orders", "order", str(step - 5))
        if step > 10 and step % 10:
            producer.produce("payments", "payment", str(step - 10))
    producer.poll(0)
sys.exit(producer.flush(120))

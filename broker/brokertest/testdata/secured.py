"""Produces and consumes with each SASL mechanism. Arguments: address, trust store, file with a token."""
import sys
import time

from confluent_kafka import Consumer, KafkaError, Producer

address, trust_store, token_file = sys.argv[1:]


def config(mechanism, password):
    c = {"bootstrap.servers": address, "security.protocol": "SASL_SSL", "sasl.mechanism": mechanism, "ssl.ca.location": trust_store}
    if mechanism == "OAUTHBEARER":
        return c | {"oauth_cb": lambda _: (open(token_file).read(), time.time() + 3000)}
    return c | {"sasl.username": "alice", "sasl.password": password}


for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]:
    c = config(mechanism, "alice-secret")
    producer, consumer = Producer(c), Consumer(c | {"group.id": mechanism, "auto.offset.reset": "earliest"})
    consumer.subscribe([mechanism])
    for _ in range(16):
        producer.produce(mechanism, b"hello")
        assert producer.flush(30) == 0
        assert consumer.poll(30).value() == b"hello"
        time.sleep(0.5)
    consumer.close()

errors = []
producer = Producer(config("SCRAM-SHA-256", "wrong") | {"error_cb": lambda e: errors.append(e.code())})
while KafkaError._AUTHENTICATION not in errors:
    producer.poll(1)
print("all passed")

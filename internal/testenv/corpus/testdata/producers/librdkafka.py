"""Runs the jobs on the standard input with librdkafka. The arguments are the address of a broker and the topic."""
import base64
import json
import sys

from confluent_kafka import Producer

address, topic = sys.argv[1:]


def decode(field):
    return None if field is None else base64.b64decode(field)


def delivered(error, _):
    if error:
        sys.exit(str(error))


for job in json.load(sys.stdin):
    config = {'bootstrap.servers': address, 'compression.type': job['Codec'], 'linger.ms': 1000,
              'batch.size': 4 << 20, 'message.max.bytes': 4 << 20}
    if job['Level']:
        config['compression.level'] = min(job['Level'], 12)
    transactional = job['TransactionID'] != ''
    if transactional:
        config['transactional.id'] = job['TransactionID']
    producer = Producer(config)
    producer.list_topics(topic)
    if transactional:
        producer.init_transactions()
    for batch in job['Batches']:
        if transactional:
            producer.begin_transaction()
        for r in batch['Records']:
            producer.produce(topic, key=decode(r['Key']), value=decode(r['Value']), timestamp=r['Timestamp'], on_delivery=delivered,
                             headers=[(h['Key'], decode(h['Value'])) for h in r['Headers'] or []])
        producer.flush()
        if batch['Abort']:
            producer.abort_transaction()
        elif transactional:
            producer.commit_transaction()

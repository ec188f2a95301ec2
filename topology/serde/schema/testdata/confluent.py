"""Writes and reads topics with Confluent's serializers, for confluent_test.go.

    confluent.py write BOOTSTRAP REGISTRY VERSION    writes orders with version 1 or 2 of their schemas
    confluent.py read BOOTSTRAP REGISTRY             prints the last total of each format and customer
"""

import datetime
import importlib
import json
import os
import sys
import tempfile

import grpc_tools
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    header_schema_id_serializer,
    prefix_schema_id_serializer,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf.json_format import MessageToDict, ParseDict
from grpc_tools import protoc

HERE = os.path.dirname(os.path.abspath(__file__))
APICURIO = "ccompat" in sys.argv[3]
BY_TOPIC = {"subject.name.strategy.type": "TOPIC"}
PLACED = datetime.datetime(2026, 1, 2, 3, 4, 5, tzinfo=datetime.timezone.utc)


def messages(directory):
    """Compiles shop.proto of a directory and returns its module."""
    with tempfile.TemporaryDirectory() as out:
        paths = [os.path.join(HERE, directory), os.path.join(HERE, "v2"), os.path.join(grpc_tools.__path__[0], "_proto")]
        if protoc.main(["protoc", *("-I" + p for p in paths), "--python_out=" + out, "shop.proto", "address.proto"]):
            sys.exit("protoc has failed")
        sys.path.insert(0, out)
        return importlib.import_module("shop_pb2")


def record(name, *fields):
    return json.dumps({"type": "record", "name": name, "namespace": "shop", "fields": fields})


def field(name, kind, **more):
    return {"name": name, "type": kind, **more}


def referenced(registry, name, text, kind):
    subject = "address-" + kind.lower()
    registry.register_schema(subject, Schema(text, kind))
    return [SchemaReference(name, subject, 1)]


def avro_schemas(registry, version):
    name, id_ = field("name", "string"), field("id", "string")
    placed = field("placed", {"type": "long", "logicalType": "timestamp-micros"}, default=0)
    if version == 1:
        return Schema(record("Customer", name), "AVRO"), Schema(record("Order", id_, field("amount", "int"), placed), "AVRO")
    references = referenced(registry, "shop.Address", record("Address", field("city", "string")), "AVRO")
    currency = field("currency", {"type": "enum", "name": "Currency", "symbols": ["EUR", "USD"]}, default="EUR")
    order = record("Order", field("cents", "long", aliases=["amount"]), id_, placed, currency, field("address", ["null", "shop.Address"], default=None))
    return Schema(record("Customer", name, field("region", "string", default="")), "AVRO"), Schema(order, "AVRO", references)


def json_schemas(registry, version):
    def document(title, **properties):
        return json.dumps({"title": title, "type": "object", "properties": properties, "additionalProperties": False})

    text, number = {"type": "string"}, {"type": "integer"}
    if version == 1:
        return Schema(document("Customer", name=text), "JSON"), Schema(document("Order", id=text, cents=number), "JSON")
    references = referenced(registry, "address.json", document("Address", city=text), "JSON")
    order = document("Order", id=text, cents=number, address={"$ref": "address.json"})
    return Schema(document("Customer", name=text, region=text), "JSON"), Schema(order, "JSON", references)


def write(bootstrap, registry, version):
    producer, shop = Producer({"bootstrap.servers": bootstrap}), messages(f"v{version}")

    def produce(topic, keys, key, values, value):
        headers = []
        key = keys(key, SerializationContext(topic, MessageField.KEY, headers))
        value = values(value, SerializationContext(topic, MessageField.VALUE, headers))
        producer.produce(topic, key=key, value=value, headers=headers, timestamp=int(PLACED.timestamp() * 1000) + cents)

    last = prefix_schema_id_serializer if APICURIO else header_schema_id_serializer  # headers need GUIDs, which Apicurio lacks
    for cents, where in [(1, prefix_schema_id_serializer)] if version == 1 else [(20, prefix_schema_id_serializer), (300, last)]:
        conf = {**BY_TOPIC, "schema.id.serializer": where}
        if where is header_schema_id_serializer:  # srfake returns the GUID only when a client looks a schema up
            registry, conf["auto.register.schemas"] = SchemaRegistryClient({"url": sys.argv[3]}), False
        avro = [AvroSerializer(registry, s, conf=conf) for s in avro_schemas(registry, version)]
        plain = [JSONSerializer(s, registry, conf=conf) for s in json_schemas(registry, version)]
        proto = [ProtobufSerializer(m, registry, conf) for m in (shop.Customer, shop.Order)]
        for name in "ada", "bob", "cyd":
            key, order = {"name": name}, {"id": f"{name}-{cents}", "cents": cents}
            if version == 2:
                key["region"], order["address"] = "", {"city": f"city of {name}"}
            produce("orders-json", plain[0], key, plain[1], order)
            produce("orders-protobuf", proto[0], ParseDict(key, shop.Customer()), proto[1], ParseDict(order, shop.Order()))
            more = {"amount": cents} if version == 1 else {"currency": "USD"}
            produce("orders-avro", avro[0], key, avro[1], {**order, **more, "placed": PLACED})

    conf = {"subject.name.strategy.type": "TOPIC_RECORD"}
    event = record("Placed", field("id", "string")) if version == 1 else record("Cancelled", field("id", "string"), field("reason", "string"))
    produce("events", AvroSerializer(registry, '"string"', conf=BY_TOPIC), "ada", AvroSerializer(registry, event, conf=conf), {"id": "ada-1", "reason": "late"})
    if producer.flush(60):
        sys.exit("the records were not acknowledged")


def read(bootstrap, registry):
    shop = messages("app")
    avro, plain = AvroDeserializer(registry, conf=BY_TOPIC), JSONDeserializer(None, schema_registry_client=registry, conf=BY_TOPIC)

    def proto(message):
        # Apicurio cannot serve a file that was registered as a descriptor in the form that this client asks for, even to the client that did so.
        deserializer = ProtobufDeserializer(message, BY_TOPIC, None if APICURIO else registry)
        return lambda data, context: MessageToDict(deserializer(data, context))

    formats = {"totals-avro": (avro, avro), "totals-json": (plain, plain), "totals-protobuf": (proto(shop.Customer), proto(shop.Total)), "events-copy": (avro, avro)}
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "python", "enable.partition.eof": True, "enable.auto.commit": False})
    partitions = [TopicPartition(t, p, 0) for t in formats for p in consumer.list_topics(t).topics[t].partitions]
    consumer.assign(partitions)
    ended, last = set(), {}
    while len(ended) < len(partitions):
        m = consumer.poll(60)
        if m is None or m.error() and m.error().code() != KafkaError._PARTITION_EOF:
            sys.exit(f"reading has failed: {m and m.error()}")
        if m.error():
            ended.add((m.topic(), m.partition()))
            continue
        keys, values = formats[m.topic()]
        key = keys(m.key(), SerializationContext(m.topic(), MessageField.KEY, m.headers()))
        value = values(m.value(), SerializationContext(m.topic(), MessageField.VALUE, m.headers()))
        name = f"{m.topic()} {json.dumps(key)}"
        last[name, m.offset() if m.topic() == "events-copy" else 0] = f"{name} {json.dumps(value, sort_keys=True, default=str)}"
    print("\n".join(sorted(last.values())))


if __name__ == "__main__":
    client = SchemaRegistryClient({"url": sys.argv[3]})
    if sys.argv[1] == "write":
        write(sys.argv[2], client, int(sys.argv[4]))
    else:
        read(sys.argv[2], client)

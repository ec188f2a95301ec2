"""Sends counters and exponential histograms with the OpenTelemetry SDK, and prints what each export has added.

Two services run side by side, one with cumulative and one with delta temporality. Each restarts twice with the same identity.
"""

import json
import random
import sys
import time

from opentelemetry.exporter.otlp.proto.http import Compression
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
from opentelemetry.sdk.metrics import Counter, Histogram, MeterProvider
from opentelemetry.sdk.metrics.export import AggregationTemporality, MetricExportResult, PeriodicExportingMetricReader
from opentelemetry.sdk.metrics.view import ExponentialBucketHistogramAggregation
from opentelemetry.sdk.resources import Resource


class Service(OTLPMetricExporter):
    def __init__(self, temporality):
        super().__init__(
            endpoint=sys.argv[1], headers={"Authorization": "Bearer secret"}, compression=Compression.Gzip, timeout=60,
            preferred_temporality={Counter: temporality, Histogram: temporality},
            preferred_aggregation={Histogram: ExponentialBucketHistogramAggregation(max_size=16)},
        )
        self.observed = []
        self.reader = PeriodicExportingMetricReader(self, export_interval_millis=float("inf"))
        resource = Resource({"service.name": "shop", "service.instance.id": temporality.name})
        meter = MeterProvider([self.reader], resource, shutdown_on_exit=False).get_meter("test")
        self.orders, self.duration = meter.create_counter("shop.orders"), meter.create_histogram("shop.duration", unit="s")

    def work(self):
        self.observed = [random.lognormvariate(0, 1.5) for _ in range(random.randint(1, 20))]
        for seconds in self.observed:
            self.orders.add(1)
            self.duration.record(seconds)
        self.reader.collect(timeout_millis=60_000)

    def export(self, data, *args, **kwargs):
        if super().export(data, *args, **kwargs) != MetricExportResult.SUCCESS:
            sys.exit("an export has failed")
        point = data.resource_metrics[0].scope_metrics[0].metrics[0].data.data_points[0]
        print(json.dumps({"time": point.time_unix_nano // 1_000_000, "observed": self.observed}), flush=True)
        return MetricExportResult.SUCCESS


for run in range(3):
    services = [Service(AggregationTemporality.CUMULATIVE), Service(AggregationTemporality.DELTA)]
    for step in range(25):
        time.sleep(0.2)
        for service in services:
            service.work()

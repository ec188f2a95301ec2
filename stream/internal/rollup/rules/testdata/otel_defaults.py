"""Sends a counter with the OpenTelemetry SDK, by gRPC and by HTTP. Only the environment configures it."""

from opentelemetry.exporter.otlp.proto.grpc.metric_exporter import OTLPMetricExporter as GRPC
from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter as HTTP
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader

for name, exporter in {"python.grpc": GRPC(), "python.http": HTTP()}.items():
    provider = MeterProvider([PeriodicExportingMetricReader(exporter)])
    provider.get_meter("test").create_counter(name).add(7)
    provider.shutdown()

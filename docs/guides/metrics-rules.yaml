rules:
  - name: job
    match: http_requests_total{env="prod"}
    by: [job, status]
    every: [1m, 1h]
    outputs: [rate, total]

  - name: service
    match: '{__name__=~"http_request_duration_seconds.*"}'
    without: [instance, pod]
    every: 1m
    outputs: total

  - name: cluster
    match: process_resident_memory_bytes
    by: []
    every: [1m, 1h]
    outputs: [last, max, series]
    quantiles: [0.5, 0.99]

send:
  remote_write:
    - url: http://localhost:9090/api/v1/write

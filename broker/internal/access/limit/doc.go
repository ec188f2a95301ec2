// Package limit keeps a single client from exhausting the broker's shared resources.
//
// With default settings, the broker accepts whatever Kafka accepts, as long as it has the resources. That rules out
// fixed per-client limits, because any fixed amount is too small for some legitimate workload, such as hundreds of
// producers behind one proxy. Instead, each resource has one broker-wide budget, and clients are only limited when
// the budget runs low.
//
//   - [Shares] divides a budget among clients. It stops the heaviest client first, leaving room for the others.
//   - A [Meter] enforces the quotas that an operator has set. There are none by default.
//   - A [Lobby] limits unauthenticated connections to the inter-node ports.
//
// We decided against penalizing suspicious traffic, such as denied requests or batches that compress unusually well.
// Each penalty needs a threshold, and real workloads exceeded most of the thresholds we tried.
package limit

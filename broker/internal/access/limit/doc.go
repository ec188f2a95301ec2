// Package limit keeps one client from using up what all of them share.
//
// With default settings, the broker accepts what Kafka accepts, as long as it has the resources. So no limit is a fixed
// amount for each client: any such amount is too small for some honest workload, such as hundreds of producers behind one
// proxy. Instead each resource has one budget for the whole broker, and protection begins when that runs short.
//
//   - [Shares] divides a budget. It stops the heaviest client first, and leaves room for the others.
//   - A [Meter] applies the quotas that an operator has set. There are none by default.
//   - A [Lobby] limits connections at the ports for nodes until they are authenticated.
//
// We rejected penalties for suspicious requests, such as denied ones or batches that compress unusually well. Each needs
// a constant that says what is suspicious, and real workloads exceeded most of these constants.
package limit

// Package console serves the web console. It gets its data through the Kafka protocol, so it works with any
// cluster, and the cluster's ACLs apply. docs/operations/console.md describes it for users.
//
// # Pages
//
//	+----------+------------------------------------------------+
//	| Leat     | Topics /                                 Pause |
//	| Search / | orders                                [action] |  .heading
//	|          | Records  Partitions  Configuration             |  .tabs
//	| Overview | +--------------------------------------------+ |
//	| Topics   | | ! What is wrong. What to do.               | |  "problems", always first
//	| Groups   | +--------------+--------------+--------------+ |
//	| Apps     | | 1,204 rec/s  | 3.1 GiB      | 12           | |  .stats
//	| Cluster  | +--------------+--------------+--------------+ |
//	|          | | chart, table or form                       | |  .card
//	+----------+------------------------------------------------+
//
// On a phone the navigation is at the top, and cells with the class "wide" are hidden. static/console.css defines all
// sizes and colors, and templates/layout.html defines the parts that pages share.
//
// Each page consists of a line in routes.go, a function that loads its data, and a template that defines "title" and
// "content". The same data is served as HTML at /PATH, as JSON at /api/PATH, and as server-sent events at /events/PATH.
// Each event updates the elements that have both an id and a data-live attribute.
//
// Write links as if the console were at the root, and put them in double quotes. prefix.go adds [Config.Prefix] to them.
//
// The content security policy forbids inline scripts and styles. Use classes, SVG attributes and <meter> elements instead.
package console

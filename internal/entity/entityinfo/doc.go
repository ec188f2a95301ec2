// Package entityinfo describes event-sourced entities to the rest of Leat: their stored types, their topics, counts of
// their decisions, and the vaults that hold the keys for their personal data.
//
// Packages stream/eventsource and stream/personal own these definitions. They live here because deploys, savepoints,
// the monitor and the console need them too, and a program must not link those packages unless it uses them.
package entityinfo

// Package entityinfo describes event-sourced entities to the rest of Leat: the names of their topics and stores, the rows
// in those stores, their stored types, counts of their decisions, and the vaults that hold the keys for their personal data.
//
// Packages stream/eventsource and stream/personal write this data. The definitions live here because deploys, savepoints,
// the monitor and the console read it too, and a program must not link those packages unless it uses them.
package entityinfo

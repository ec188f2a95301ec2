// Package statekey defines the byte layout of the keys and rows in state stores and their changelogs. Operators,
// restores and queries all share these layouts.
package statekey

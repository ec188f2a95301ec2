// Package tables implements the operators that turn a stream into a table, derive one table from another, and group a
// table's rows.
package tables

// Package tables has the operators that make a table of a stream, compute one table from another, and group the rows of a table.
package tables

// Package pgtest runs PostgreSQL in tests, on Linux.
package pgtest

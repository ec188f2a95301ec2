// Package postgres has the benchmarks of the PostgreSQL source. They need Linux and PostgreSQL.
//
//	go test -C benchmarks ./postgres -bench . -benchtime 1x -timeout 30m
//
// The comparison with Debezium needs the jars that ".ci/compatibility debezium" fetches, with their parent directory in
// LEAT_TEST_THIRD_PARTY. docs/benchmarks.md has the results.
package postgres

// Package rollupinfo describes metrics rollups to the rest of Leat: their rules, their statistics, surveys of their
// input series, and their recent results.
//
// Package topology/rollup owns these types and fills them in. They live here because deploys, the monitor and the
// console read them, and a program must not link the rollup unless it uses one.
package rollupinfo

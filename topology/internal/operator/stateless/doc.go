// Package stateless implements operators that depend only on the current record, such as [Filter] and [Map].
package stateless

// Package stateless has the operators that need nothing but the current record, such as [Filter] and [Map].
package stateless

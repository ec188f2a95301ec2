package topology

// onUse constrains a dummy type parameter that makes Go compile a method only in programs that call it. Callers never
// write the type argument, because Go infers it.
//
// For each instantiation of a generic type, Go compiles all of its ordinary methods, and then the methods of the
// types that they return. Stream.GroupByKey pulls in Grouped.Window, which pulls in WindowedTable.Suppress, and so
// on. A program that only filters would compile nearly every operator, for every record type, after every edit. By
// contrast, a method with its own type parameter is compiled only where it is called. docs/contributing/decisions/dsl-types.md
// has the measurement.
//
// Add "[_ onUse]" to any otherwise non-generic method that adds a stateful operator, or that turns a stream into a
// group, a windowed group or a table. Also add it to a method that a typical program calls for few of its record
// types, such as Stream.Peek or Topic.Decode. TestExamplesCompileFewFunctions catches omissions.
type onUse interface{ struct{} }

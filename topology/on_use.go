package topology

// onUse makes Go compile a method only for the programs that call it. Callers do not write it, because Go infers it.
//
// Go compiles all plain methods of a generic type for each of its instances, and then those of the types that they return.
// Stream.GroupByKey leads to Grouped.Window, that to WindowedTable.Suppress, and so on. So a program that only filters would
// compile nearly all operators, for each of its record types and after every edit. A method with a type parameter of its own
// is compiled only where it is called.
//
// So give "[_ onUse]" to each method without type parameters that adds an operator with state, or that leads from a stream to
// groups, windows or tables. Stream.Branch and Table.Filter have it too, because they are large and few record types use them.
// TestExamplesCompileFewFunctions notices if one is missing.
type onUse interface{ struct{} }

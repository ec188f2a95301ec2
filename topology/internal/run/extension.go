package run

// Extension describes an operator that another package below topology implements. It has one store with its name, gets the
// watermark of its input, and sets that of its output: Compile must add a [Stateful] that is [Timed] to the instance.
type Extension struct {
	Name, Detail string
	// Format names the layout of the store.
	Format string
	// Key and Value are the serdes of the results.
	Key, Value Format
	// Compile creates the operator. Forward is the result of [Forward] for the types of its results.
	Compile, Forward Compile
	// Mistakes make Build fail.
	Mistakes []error
}

// Extend adds an operator that reads input, and makes output the stream of its results. Both are a *topology.Stream. Package
// topology sets the variable, because an exported function would show the types of the runtime to users.
var Extend func(input, output any, e Extension)

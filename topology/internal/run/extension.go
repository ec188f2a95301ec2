package run

// Extension describes an operator that another package below topology implements. It has one store with its name, gets the
// watermark of its input, and sets that of its output: Compile must add a [Stateful] that is [Timed] to the instance.
type Extension[K, V any] struct {
	Name, Detail string
	// Format names the layout of the store.
	Format string
	// Key and Value are the serdes of the results.
	Key     Serde[K]
	Value   Serde[V]
	Compile Compile
	// Mistakes make Build fail.
	Mistakes []error
}

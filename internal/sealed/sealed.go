// Package sealed lets a public type carry something that only Leat's own packages and tests can reach.
//
// The public type embeds a [Value] through an unexported alias:
//
//	type Config struct {
//		DataDir string
//		sealedSettings
//	}
//
//	type sealedSettings = sealed.Value[settings]
//
// A Value has no exported fields or methods, and users can't import this package, so the public API doesn't change. Our own
// code calls sealed.Open(&config), and the compiler infers the content's type. That type may be unexported.
package sealed

// Value hides its content inside a public type. The zero Value holds the zero T.
type Value[T any] struct{ content T }

func (v *Value[T]) unseal() *T { return &v.content }

// Holder is a pointer to a struct that embeds a Value[T].
type Holder[T any] interface{ unseal() *T }

// New wraps content for embedding in a public type.
func New[T any](content T) Value[T] { return Value[T]{content} }

// Open returns the content that is sealed in h.
func Open[T any](h Holder[T]) T { return *h.unseal() }

// Edit returns a pointer to the content that is sealed in h, for the caller to change.
func Edit[T any](h Holder[T]) *T { return h.unseal() }

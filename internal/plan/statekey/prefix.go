package statekey

import "bytes"

// PrefixEnd returns the first key after all keys with a prefix, or nil if there is none.
func PrefixEnd(prefix []byte) []byte {
	end := bytes.Clone(prefix)
	for n := len(end) - 1; n >= 0; n-- {
		end[n]++
		if end[n] != 0 {
			return end[:n+1]
		}
	}
	return nil
}

// Package wire defines the requests and responses that the sockets and the handlers of the broker
// share, and decodes requests safely.
//
// A frame on a connection:
//
//	0        4           6           8                12
//	+--------+-----------+-----------+----------------+------------------+------+
//	| size   | key       | version   | correlation id | client id, tags  | body |
//	| int32  | int16     | int16     | int32          | nullable string  |      |
//	+--------+-----------+-----------+----------------+------------------+------+
//
// kmsg decodes the body. It trusts the frame: it allocates an array of the claimed length if there
// is one byte left for each element, and reads as many tagged fields as claimed. So [Table.Decode]
// first checks every frame with its schema (schema_table.go). Each length must fit into the rest of
// the frame, and each array must contain its elements. The memory for an accepted request is in
// proportion to its size.
//
// Decoded strings are copies. Byte fields, such as records, alias the frame.
package wire

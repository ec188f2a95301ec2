// Package wire defines the request and response types shared by the broker's network layer and its handlers, and
// decodes untrusted requests safely.
//
// A request frame looks like this:
//
//	0        4           6           8                12
//	+--------+-----------+-----------+----------------+------------------+------+
//	| size   | key       | version   | correlation id | client id, tags  | body |
//	| int32  | int16     | int16     | int32          | nullable string  |      |
//	+--------+-----------+-----------+----------------+------------------+------+
//
// The body is decoded by kmsg, which trusts its input. It allocates an array of the claimed length as long as one
// byte per element remains, and reads as many tagged fields as claimed. So [Table.Decode] first validates every frame
// against its schema (see schema_table.go). Every length must fit within the frame, and every array must really
// contain its elements. An accepted request therefore uses memory proportional to its size.
//
// Decoded strings are copies. Byte fields, such as records, alias the frame.
package wire

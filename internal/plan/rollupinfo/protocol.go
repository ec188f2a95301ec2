package rollupinfo

// Protocol names the encoding of a rollup's state, and of the messages between its tasks. A program can read earlier
// encodings but not later ones, so processes with different protocols must not share an app's tasks.
const Protocol = "rollup 0.2"

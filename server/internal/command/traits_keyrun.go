package command

// A key run is a sequence of neighbouring Redis commands of one pipeline that all have the same single key. Redis
// executes the commands of one read without interruption, and some limiters rely on that: they count and then add,
// without MULTI. So every layer that divides a pipeline does so between key runs.

// MaxKeyRun is the number of commands in the longest key run that stays together. A longer run may be interrupted,
// so that it does not block other clients. requestsPerStep in package cluster must be at least as large.
const MaxKeyRun = 16

// KeyRun says which calls of a command can be part of a key run. The zero value means none.
type KeyRun uint8

// The KeyRun values.
const (
	EveryCall  KeyRun = iota + 1 // the first argument is the only key, as in ZADD
	WithOneKey                   // all arguments are keys, as in DEL, and the call has only one
)

// InOneKeyRun reports whether two neighbouring calls belong to the same key run. The args include the names.
func InOneKeyRun(first KeyRun, firstArgs [][]byte, second KeyRun, secondArgs [][]byte) bool {
	return first.includes(firstArgs) && second.includes(secondArgs) && string(firstArgs[1]) == string(secondArgs[1])
}

func (k KeyRun) includes(args [][]byte) bool {
	return (k == EveryCall && len(args) >= 2) || (k == WithOneKey && len(args) == 2)
}

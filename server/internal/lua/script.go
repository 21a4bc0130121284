// Package lua is the Lua 5.1 interpreter behind EVAL. It behaves like Redis's interpreter, but has no
// coroutines. A script is compiled once and can run many times.
//
// The interpreter knows nothing about keys or connections: redis.call invokes a Host, and a script's result is a
// RESP reply. Each run has exact budgets for steps and memory, and the host decides whether a long script may
// continue.
//
// The parser resolves every name, the compiler turns the syntax tree into Go closures, and a Machine runs them. A
// value consists of a kind and 64 bits, with no pointer. All strings share one buffer, and tables are referenced by
// index. A run therefore creates no work for Go's garbage collector, and its memory use is the sum of a few slice
// lengths. Tables have the same layout as in reference Lua, because the layout determines the iteration order of
// pairs and the length of arrays with holes.
package lua

import "github.com/stint-dev/stint/server/internal/lua/internal/interp"

// The parts of package interp that hosts need.
type (
	Host    = interp.Host
	Machine = interp.Machine
	Script  = interp.Script
)

// DefaultMemory is the default limit in bytes on the memory of a run, and on the size of a reply from Host.Call.
const DefaultMemory = interp.DefaultMemory

// Errors of Machine.Run.
var (
	ErrStopped = interp.ErrStopped
	ErrMemory  = interp.ErrMemory
)

// Compile compiles a script. resolve maps command names to IDs, like Host.Resolve. An error's text is meant for the
// client, and lacks only the ERR prefix.
func Compile(source []byte, resolve func(name []byte) int32) (*Script, error) {
	return interp.Compile(source, resolve)
}

// Stop aborts the running script, so that Machine.Run returns ErrStopped. It may be called from Host.Call.
func Stop() { interp.Stop() }

func init() {
	interp.SetUp(stringLibrary(), interp.TableLibrary(), interp.MathLibrary(), bitLibrary(), structLibrary(), msgpackLibrary(), jsonLibrary())
}

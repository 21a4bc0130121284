// Package script is the Lua 5.1 interpreter behind EVAL. It behaves like Redis's interpreter, but has no
// coroutines. A script is compiled once and can run many times.
//
// Applications should not import it. It is part of the server, which package embedded runs.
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
package script

import (
	"github.com/stint-dev/stint/server/script/internal/lua"
)

// The parts of package lua that hosts need.
type (
	Host    = lua.Host
	Machine = lua.Machine
	Script  = lua.Script
)

// DefaultMemory is the default limit in bytes on the memory of a run, and on the size of a reply from Host.Call.
const DefaultMemory = lua.DefaultMemory

// Errors of Machine.Run.
var (
	ErrStopped = lua.ErrStopped
	ErrMemory  = lua.ErrMemory
)

// Compile compiles a script. resolve maps command names to IDs, like Host.Resolve. An error's text is meant for the
// client, and lacks only the ERR prefix.
func Compile(source []byte, resolve func(name []byte) int32) (*Script, error) {
	return lua.Compile(source, resolve)
}

// Stop aborts the running script, so that Machine.Run returns ErrStopped. It may be called from Host.Call.
func Stop() { lua.Stop() }

func init() {
	lua.SetUp(stringLibrary(), lua.TableLibrary(), lua.MathLibrary(), bitLibrary(), structLibrary(), msgpackLibrary(), jsonLibrary())
}

// Package script is the Lua 5.1 interpreter behind EVAL. It behaves like that of Redis, but has no coroutines. A
// script is compiled once and can run many times.
//
// Applications should not import it: it is a part of the server, which package embedded runs.
//
// It knows nothing about keys or connections. redis.call reaches a Host, and the result is a RESP reply. The
// steps and the memory of a run are limited exactly, and the host decides whether a long script may go on.
//
// The parser resolves every name, the compiler turns the syntax tree into Go closures, and a Machine runs
// them. A value is a kind and 64 bits without a pointer. Strings are in one buffer, one after another, and
// tables are numbered. So a run leaves nothing for Go's garbage collector, and its memory is the sum of a few
// lengths. Tables have the same layout as in the original, because scripts can see it: in the order of pairs,
// and in the length of lists with holes.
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

// DefaultMemory is how much memory a run may use, in bytes, and how long a reply of Host.Call may be.
const DefaultMemory = lua.DefaultMemory

// Errors of Machine.Run.
var (
	ErrStopped = lua.ErrStopped
	ErrMemory  = lua.ErrMemory
)

// Compile compiles the text of a script. resolve finds the numbers of commands, as a Host's Resolve does. The
// error is the sentence to reply, without its first word.
func Compile(source []byte, resolve func(name []byte) int32) (*Script, error) {
	return lua.Compile(source, resolve)
}

// Stop ends the run with ErrStopped. Host.Call may call it.
func Stop() { lua.Stop() }

// SHA returns the name of a script with that text.
func SHA(source []byte) string { return lua.SHA(source) }

func init() {
	lua.SetUp(stringLibrary(), lua.TableLibrary(), lua.MathLibrary(), bitLibrary(), structLibrary(), msgpackLibrary(), jsonLibrary())
}

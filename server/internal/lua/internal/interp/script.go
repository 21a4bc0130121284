// Package interp compiles and runs Lua scripts. It implements the language and the base, table, math and redis
// libraries. Package lua describes the design, and adds the other libraries.
package interp

import (
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"github.com/stint-dev/stint/server/internal/lua/internal/syntax"
)

// A Host runs the commands of a script.
type Host interface {
	// Resolve returns the ID of the named command, or a negative number if the command is unknown.
	Resolve(name []byte) int32
	// Call runs a command and appends its reply, in the given version of RESP. It does not keep the
	// arguments.
	Call(cmd int32, args [][]byte, proto uint8, out []byte) []byte
	// Continue is called when a script has exhausted its step budget, and returns the number of additional steps to
	// allow. A result of 0 or less ends the run with ErrStopped.
	Continue() int
	// Log receives what redis.log writes. level is 0 (debug) to 3 (warning).
	Log(level int, text []byte)
}

// Errors returned by Run. A script cannot catch them, and the caller should roll back the script's writes.
var (
	// ErrStopped means that the host stopped the script.
	ErrStopped = errors.New("the script was stopped")
	// ErrMemory means that the script exceeded Machine.MaxMemory.
	ErrMemory = errors.New("the script exceeded its memory limit")
)

// Script is a compiled script. Any number of machines may run it at once.
type Script struct {
	main   *Function
	consts []byte // string constants, copied into Machine.Text after the libraries' strings
	sha    string

	// Flags lists the flags in the script's shebang line, as in "#!lua flags=no-writes".
	Flags []string

	// Bytes is an upper bound on the memory of the compiled script.
	Bytes int
}

// SHA returns the script's SHA-1 digest for EVALSHA, as 40 hexadecimal digits.
func (s *Script) SHA() string { return s.sha }

// SHA returns the hexadecimal SHA-1 digest of source, which identifies the script in EVALSHA.
func SHA(source []byte) string {
	sum := sha1.Sum(source)
	return hex.EncodeToString(sum[:])
}

// compileError is an error from compiling a script, worded in Redis's style.
type compileError string

func (s compileError) Error() string { return string(s) }

// Compile compiles a script. resolve maps command names to IDs, like Host.Resolve. An error's text is meant for the
// client, and lacks only the ERR prefix.
func Compile(source []byte, resolve func(name []byte) int32) (*Script, error) {
	s := &Script{sha: SHA(source)}
	text, err := s.parseShebang(string(source))
	if err != nil {
		return nil, err
	}
	s.Bytes = loadBytes + len(source) - len(text) + syntax.CompiledSize(text)
	if s.Bytes > DefaultMemory {
		return nil, compileError("Error compiling script (new function): the estimated size of the compiled script exceeds the memory limit of 64 MiB")
	}
	c := compiler{resolve: resolve, strings: map[string]Value{}, base: len(Libraries.text)}
	s.main, err = c.compileChunk(text, "user_script")
	if err != nil {
		return nil, compileError("Error compiling script (new function): " + err.Error())
	}
	s.consts = c.consts
	return s, nil
}

// parseShebang removes a first line like #!lua flags=no-writes, and keeps its flags.
func (s *Script) parseShebang(text string) (rest string, err error) {
	if !strings.HasPrefix(text, "#!") {
		return text, nil
	}
	line, _, found := strings.Cut(text, "\n")
	if !found {
		return "", compileError("Invalid script shebang")
	}
	fields := strings.Fields(line)
	if fields[0] != "#!lua" {
		return "", compileError("Unexpected engine in script shebang: " + fields[0])
	}
	for _, word := range fields[1:] {
		if strings.HasPrefix(word, "script_name=") {
			continue // ignored: Upstash uses script_name to label its metrics
		}
		flags, ok := strings.CutPrefix(word, "flags=")
		if !ok {
			return "", compileError("Unknown lua shebang option: " + word)
		}
		for flag := range strings.SplitSeq(flags, ",") {
			switch flag {
			case "":
			case "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys", "allow-key-locking":
				if !slices.Contains(s.Flags, flag) {
					s.Flags = append(s.Flags, flag)
				}
			default:
				return "", compileError("Unexpected flag in script shebang: " + flag)
			}
		}
	}
	return text[len(line):], nil // keep the line break, so that lines are counted correctly
}

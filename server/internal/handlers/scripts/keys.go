package scripts

import "github.com/stint-dev/stint/server/internal/command"

// declaredKeys returns the keys among the arguments of an EVAL, or nil if numkeys is invalid.
func declaredKeys(args [][]byte) [][]byte {
	n, ok := command.ParseNumber(args[2], uint64(len(args)-3))
	if !ok {
		return nil
	}
	return args[3 : 3+n]
}

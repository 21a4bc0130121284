// Package input parses what people type: booleans, sizes, durations, addresses, glob patterns, and the text of files.
// Commands, flags and every kind of file share it. Rates are in engine/limit.
//
// Applications should not import it: it is public only so that the stint command can share it.
package input

import "strings"

// Bool parses true, yes, y, on and 1 as true, and false, no, n, off and 0 as false. It ignores letter case.
func Bool(text string) (value, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "y", "on", "1":
		return true, true
	case "false", "no", "n", "off", "0":
		return false, true
	}
	return false, false
}

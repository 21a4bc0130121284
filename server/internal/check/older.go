package check

import "slices"

// Releases before 0.5 reject UNLESSBLOCKED. A node or sidecar leaves it out for them, because the error would turn the whole
// limit off for a caller that fails open.

// IsUnlessBlocked reports whether a word is the name of that option, although it may also be a key or the like.
func IsUnlessBlocked[W string | []byte](arg W) bool { return equalsKeyword(arg, "UNLESSBLOCKED") }

// WithoutUnlessBlocked returns the words of any command without that option. args suit its arity, and are not changed. An
// invalid check stays as it is.
func WithoutUnlessBlocked(args [][]byte) [][]byte {
	at := findUnlessBlocked(args)
	if at < 0 {
		return args
	}
	return slices.Concat(args[:at], args[at+2:])
}

// findUnlessBlocked returns the place of the option, or −1.
func findUnlessBlocked(args [][]byte) int {
	cmd := NoCommand
	switch name := args[0]; {
	case equalsKeyword(name, "LIMIT"):
		cmd = CmdLimit
	case equalsKeyword(name, "LIMITALL"):
		cmd = CmdLimitAll
	case equalsKeyword(name, "ENFORCE"):
		cmd = CmdEnforce
	case equalsKeyword(name, "BORROW"):
		const firstOption = 5
		for at := firstOption; at+1 < len(args); at += 2 {
			if IsUnlessBlocked(args[at]) {
				return at
			}
		}
	}
	c := Parse(cmd, args)
	defer c.Free()
	for at := len(args) - 2; at > 0 && c.Err == nil && c.UnlessBlocked != nil; at-- {
		if value := args[at+1]; IsUnlessBlocked(args[at]) && len(value) > 0 && &value[0] == &c.UnlessBlocked[0] {
			return at
		}
	}
	return -1
}

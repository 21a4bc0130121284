package check

import "slices"

// Releases before 0.5 reject the UNLESSBLOCKED option. Nodes and sidecars strip it from commands sent to those
// releases, because the error would disable the whole limit for a caller that fails open.

// IsUnlessBlocked reports whether arg is "UNLESSBLOCKED", ignoring case. It cannot tell the option from a key or
// value with the same text.
func IsUnlessBlocked[W string | []byte](arg W) bool { return equalsKeyword(arg, "UNLESSBLOCKED") }

// WithoutUnlessBlocked returns the args of any command with the UNLESSBLOCKED option removed. args must satisfy the
// command's arity, and is not modified. An invalid check is returned unchanged.
func WithoutUnlessBlocked(args [][]byte) [][]byte {
	at := findUnlessBlocked(args)
	if at < 0 {
		return args
	}
	return slices.Concat(args[:at], args[at+2:])
}

// findUnlessBlocked returns the index of the UNLESSBLOCKED option in args, or −1.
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

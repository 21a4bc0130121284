// Package checkargs splits the arguments of CHECK, for the command table, the ACL and the code that decides it.
package checkargs

import "bytes"

// Args are the parts of a CHECK. An option that is not given is nil.
type Args struct {
	Limits           [][]byte // policy, key and cost of each
	ID, TTL, MaxWait []byte
}

// Split reads all words of the command. ok is false if it has no limit, or words that are no options. Limits is set even then.
func Split(words [][]byte) (a Args, ok bool) {
	rest := words[1:]
	// No policy can be named ID. One named TTL or MAXWAIT has its cost where an option has the next option.
	for len(rest) >= 3 && !is(rest[0], "ID") && (a.option(rest[0]) == nil || a.option(rest[2]) == nil) {
		rest = rest[3:]
	}
	a.Limits = words[1 : len(words)-len(rest)]
	for ; len(rest) >= 2; rest = rest[2:] {
		value := a.option(rest[0])
		if value == nil || *value != nil {
			return a, false
		}
		*value = rest[1]
		if rest[1] == nil {
			*value = []byte{}
		}
	}
	return a, len(rest) == 0 && len(a.Limits) > 0
}

func (a *Args) option(word []byte) *[]byte {
	switch {
	case is(word, "ID"):
		return &a.ID
	case is(word, "TTL"):
		return &a.TTL
	case is(word, "MAXWAIT"):
		return &a.MaxWait
	}
	return nil
}

func is(word []byte, name string) bool {
	return len(word) == len(name) && bytes.EqualFold(word, []byte(name))
}

// Column returns the policies (0), the keys (1) or the costs (2) of the limits.
func (a *Args) Column(n int) (words [][]byte) {
	for i := n; i < len(a.Limits); i += 3 {
		words = append(words, a.Limits[i])
	}
	return words
}

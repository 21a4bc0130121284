package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// maxDeclared bounds a members file: each address is probed, and a Raft group is slow long before that.
const maxDeclared = 64

// ParseMembers reads a members file in UTF-8: addresses of Raft ports, separated by lines, blanks or commas, and
// comments after #. It returns them sorted.
func ParseMembers(text []byte) (addrs []string, err error) {
	separates := func(c rune) bool { return c == ',' || unicode.IsSpace(c) }
	number := 0
	for line := range bytes.Lines(text) {
		number++
		for part := range bytes.SplitSeq(line, []byte("\r")) { // which may end a comment
			part, _, _ = bytes.Cut(part, []byte("#"))
			for addr := range strings.FieldsFuncSeq(string(part), separates) {
				switch {
				case !isRaftAddr(addr):
					return nil, fmt.Errorf("line %d: %.80q is not an address: want the host:port of a node's --raft-advertise, like 10.0.0.1:7390", number, addr)
				case slices.Contains(addrs, addr):
					return nil, fmt.Errorf("line %d: %s is listed twice", number, addr)
				case len(addrs) == maxDeclared:
					return nil, fmt.Errorf("line %d: more than %d nodes are listed", number, maxDeclared)
				}
				addrs = append(addrs, addr)
			}
		}
	}
	if len(addrs) == 0 {
		return nil, errors.New("no node is listed: want one host:port a line")
	}
	slices.Sort(addrs)
	return addrs, nil
}

func isRaftAddr(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" || len(host) > 253 {
		return false
	}
	n, err := strconv.ParseUint(port, 10, 16)
	foreign := func(c rune) bool {
		return c > unicode.MaxASCII || (!unicode.IsLetter(c) && !unicode.IsDigit(c) && !strings.ContainsRune(".-_:%", c))
	}
	return err == nil && n > 0 && port == strconv.FormatUint(n, 10) && !strings.ContainsFunc(host, foreign)
}

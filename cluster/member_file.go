package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/stint-dev/stint/cluster/internal/peer"
)

// maxDeclared is the maximum number of addresses in a members file. Every address is probed, and a Raft group
// becomes slow well below this size.
const maxDeclared = 64

// ParseMembers parses a members file and returns its Raft addresses, sorted. The file is UTF-8 text, with addresses
// separated by white space or commas. A # starts a comment.
func ParseMembers(text []byte) (addrs []string, err error) {
	separates := func(c rune) bool { return c == ',' || unicode.IsSpace(c) }
	number := 0
	for line := range bytes.Lines(text) {
		number++
		for part := range bytes.SplitSeq(line, []byte("\r")) { // a bare CR also ends a comment
			part, _, _ = bytes.Cut(part, []byte("#"))
			for addr := range strings.FieldsFuncSeq(string(part), separates) {
				switch {
				case !peer.IsRaftAddr(addr):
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
		return nil, errors.New("no node is listed: want one host:port per line")
	}
	slices.Sort(addrs)
	return addrs, nil
}

// declaredMembers returns the sorted addresses of this node's members file, or nil if it has none.
func (p *PortConfig) declaredMembers() []string {
	if p == nil || p.Members == nil {
		return nil
	}
	return p.Members()
}

// seedAddrs returns the addresses to probe for an existing cluster, and the number of nodes required to bootstrap a
// new cluster.
func (p *PortConfig) seedAddrs() (join []string, expect int) {
	if list := p.declaredMembers(); list != nil {
		return list, len(list)
	}
	return p.Join, p.Expect
}

// membersFileOmits reports whether this node has a members file that does not list addr.
func (p *PortConfig) membersFileOmits(addr string) bool {
	list := p.declaredMembers()
	return list != nil && !slices.Contains(list, addr)
}

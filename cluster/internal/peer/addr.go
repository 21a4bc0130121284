package peer

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/state"
)

// IsRaftAddr reports whether addr is a well-formed host:port.
func IsRaftAddr(addr string) bool {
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

// TrimID returns an address without the "#ID" that Raft's transport carries with it.
func TrimID(addr string) string {
	host, _, _ := strings.Cut(addr, "#")
	return host
}

// SortedSet returns a sorted copy of addresses or names, without duplicates.
func SortedSet(list []string) []string {
	set := slices.Clone(list)
	slices.Sort(set)
	return slices.Compact(set)
}

// Addrs returns the Raft addresses of servers.
func Addrs(servers []state.Server) (addrs []string) {
	for _, server := range servers {
		addrs = append(addrs, server.Addr)
	}
	return addrs
}

// Voters returns the IDs of the voters in a Raft configuration.
func Voters(c raft.Configuration) (ids []raft.ServerID) {
	for _, s := range c.Servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

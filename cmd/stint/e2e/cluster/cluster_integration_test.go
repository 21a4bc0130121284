//go:build integration && unix

package cluster

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// membersOf returns the rows of RAFT SERVER LIST by node name. It is empty if the node cannot tell.
func membersOf(n *node) map[string]map[string]any {
	all := map[string]map[string]any{}
	for _, row := range rowsOf(n, "RAFT", "SERVER", "LIST") {
		all[fmt.Sprint(row["node"])] = row
	}
	return all
}

// rowsOf returns the reply of a command that lists maps, or nil.
func rowsOf(n *node, command ...string) (rows []map[string]any) {
	reply, _ := n.Do(command...)
	list, _ := reply.([]any)
	for _, row := range list {
		rows = append(rows, harness.Fields(row))
	}
	return rows
}

// remaining returns what is left of the limit that a THROTTLE takes from. It changes nothing.
func remaining(n *node, take []string) int64 {
	left, _ := at(2)(n.Must(append(slices.Clip(take), "1", "PEEK")...))
	return left
}

//go:build kubernetes

package kubernetes

import (
	"fmt"
	"strings"
	"time"
)

// configMapDelay is the 90 s that the kubelet may take to update a volume, and some time for stint to act on it.
const configMapDelay = 105 * time.Second

// A member has the fields of a line "serverN" of RAFT INFO, such as role and contact_ms.
type member map[string]string

func (m member) votes() bool { return m["role"] == "leader" || m["role"] == "voter" }

// members returns the first pod's view of its cluster, by node. A single server has none.
func (r *release) members() (map[string]member, error) {
	info, err := r.tryStint(0, "call", "INFO", "cluster")
	members := map[string]member{}
	for _, line := range lines(info) {
		if name, fields, _ := strings.Cut(line, ":"); strings.HasPrefix(name, "raft_server") && strings.HasPrefix(fields, "node=") {
			m := member{}
			for field := range strings.SplitSeq(fields, ",") {
				key, value, _ := strings.Cut(field, "=")
				m[key] = value
			}
			members[m["node"]] = m
		}
	}
	return members, err
}

func (r *release) membersAsDeclared() error {
	members, err := r.members()
	if err != nil || (r.replicas == 1 && len(members) == 0) {
		return err
	}
	for ordinal := range r.replicas {
		if m := members[r.podName(ordinal)]; !m.votes() || m["alive"] != "1" {
			return fmt.Errorf("%s is not a live voter: %v", r.podName(ordinal), members)
		}
	}
	if len(members) != r.replicas {
		return fmt.Errorf("want %d members: %v", r.replicas, members)
	}
	return nil
}

// lead makes a pod the leader.
func (r *release) lead(ordinal int) {
	r.t.Helper()
	name := r.podName(ordinal)
	r.await(name+" to lead", time.Minute, func() error {
		members, err := r.members()
		if err != nil || members[name]["role"] == "leader" {
			return err
		}
		_, err = r.tryStint(0, "call", "RAFT", "TRANSFER", name)
		return fmt.Errorf("the members were %v, and the error of the transfer is %v", members, err)
	})
}

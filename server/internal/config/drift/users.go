package drift

import (
	"slices"
	"time"

	"github.com/stint-dev/stint/server/internal/config/control"
)

// majorityUsersDigest returns the ACL digest shared by a majority of the voters that have reported, and the time at
// which that majority formed.
func majorityUsersDigest(nodes []control.Node) (digest string, since time.Time, found bool) {
	voters, loaded := 0, map[string][]time.Time{}
	for _, n := range nodes {
		if n.Votes {
			voters++
			loaded[n.Users] = append(loaded[n.Users], n.UsersSince)
		}
	}
	for digest, times := range loaded {
		if 2*len(times) > voters {
			slices.SortFunc(times, time.Time.Compare)
			return digest, times[voters/2], true
		}
	}
	return "", time.Time{}, false
}

// UserDigests returns the distinct ACL digests of the nodes, for cluster.Peers.Users. The majority's digest comes
// first, or this node's digest if there is no majority.
func UserDigests(o control.Observation) []string {
	first, _, found := majorityUsersDigest(o.Nodes)
	if !found {
		first = o.Nodes[0].Users
	}
	all := []string{first}
	for _, n := range o.Nodes {
		if !slices.Contains(all, n.Users) {
			all = append(all, n.Users)
		}
	}
	return all
}

// checkUsers adds findings for the nodes whose ACL users differ from the majority of the voters. If there is no
// majority, all voters are reported.
func (c *checker) checkUsers() {
	if !slices.ContainsFunc(c.Nodes, func(n control.Node) bool { return n.Votes }) {
		return
	}
	common, since, found := majorityUsersDigest(c.Nodes)
	for _, n := range c.Nodes {
		if !found && n.Votes && n.UsersSince.After(since) {
			since = n.UsersSince
		}
	}
	var other, none findingGroup
	for i := range c.Nodes {
		n, to := &c.Nodes[i], &other
		if (found && n.Users == common) || (!found && !n.Votes) {
			continue
		}
		if found && n.Users == "" {
			to = &none
		}
		f := Finding{Cause: Users, Option: "aclfile", Since: c.differenceStart(n, "aclfile", n.Users, n.UsersSince, since)}
		f.Problem = c.isPastGrace(f.Since)
		to.addNode(c, n, f, false)
	}
	const effect = "what a client may do depends on the node that it connects to. "
	c.addFindings(other, func(f *Finding) (title, text string) {
		title, text = "The users of "+f.describeNodes()+" differ from those of most voters", effect+"Give every node the same --aclfile. Without --watch, then run ACL LOAD there"
		if !found {
			title = "The users differ between " + f.describeNodes()
		} else if common == "" {
			text = effect + "Most voters have no --aclfile: restart all nodes with the same one, or with none"
		}
		return title, text
	})
	c.addFindings(none, func(f *Finding) (string, string) {
		return "Most voters have users, and there are none on " + f.describeNodes(), effect + "Restart stint there with the same --aclfile"
	})
}

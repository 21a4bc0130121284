//go:build unix

package sim

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/server/embedded"
)

// This file ends a run: it brings the configuration to rest, and reads what the system says has happened to it.

// Promises of the manual.
const (
	adoptionTime = 500 * time.Millisecond // from the deciding reload
	sidecarTime  = 3 * time.Second
)

// settleFiles checks that no edit was lost, and then ends all differences between the files of the nodes.
func (s *system) settleFiles() {
	for _, k := range kinds {
		want := s.plan.text(k, s.disks[s.voters()[0]].edition)
		dissents := func(n *harness.Node) bool {
			d := s.disks[n]
			return d.broken[k] || d.broken[embedded.Policies] || s.plan.text(k, d.edition) != want // rules wait for their policies
		}
		if !slices.ContainsFunc(s.voters(), dissents) {
			s.awaitAdoption(k, want)
		}
	}
	if s.plan.edited {
		for _, n := range s.Nodes {
			if s.disks[n] != nil {
				s.edit(n, edition{version: s.plan.versions})
				s.reload(n)
			}
		}
		s.operators.Wait()
	}
}

// awaitAdoption waits for a file that all voters have, unless an operator's change has replaced it.
func (s *system) awaitAdoption(k embedded.Kind, text string) {
	var last revision
	var err error
	if !testnet.Await(recovery, func() bool {
		var all []revision
		all, err = s.revisions()
		for _, r := range all {
			if slices.Contains(r.Changed, k) {
				last = r
			}
		}
		return err == nil && (last.texts[k] == text || last.Source != "files")
	}) {
		s.history.violate(outdated, "all voters have these %s, but %v stays in force (%v):\n%s", k, last, err, text)
	}
}

// editLast rolls out an edition in a healthy system, against the clock. It has every policy that there ever was, so the
// last reads find all counters and overrides.
func (s *system) editLast() {
	s.checkKeptPolicies()
	e := edition{version: s.plan.versions + 1, keeps: s.plan.versions + 1, raise: overrideRaise - 1}
	reload := func(nodes harness.Group) {
		for _, n := range nodes {
			s.edit(n, e)
			if err := n.Server().Reload(context.Background()); err != nil {
				s.history.violate(stuck, "%s does not reload in a healthy system: %v", n.Name, err)
			}
		}
	}
	minority := len(s.voters()) / 2
	reload(s.voters()[:minority])
	deciding := time.Now()
	reload(s.voters()[minority : minority+1])
	enforce := func(nodes harness.Group, within time.Duration) {
		<-time.After(time.Until(deciding.Add(within)))
		for i, n := range nodes {
			c := s.newCaller(harness.Operator, n)
			for f, via := range viaRule {
				r := &request{via: via, node: n, keys: []key{{site, family(f), 300 + i}}, cost: 1}
				c.send(r)
				if !r.decided() || r.rows[0].limit != version(e.version).limit {
					s.history.violate(late, "%v after the deciding reload of %v: %v", within, e, r)
				}
			}
			c.close()
		}
	}
	enforce(s.members(), adoptionTime)
	if followers := slices.DeleteFunc(slices.Clone(s.sidecars), func(n *harness.Node) bool { return s.disks[n] != nil }); len(followers) > 0 {
		enforce(followers, sidecarTime)
	}
}

// checkKeptPolicies checks that the site's policies exist that no apply or rollback has dropped since a revision had them.
func (s *system) checkKeptPolicies() {
	all, _ := s.revisions() // readRevisions reports a failure
	for n := range maxVersions {
		kept := make([]bool, len(all)+1) // by revision
		for _, r := range all {
			switch r.Source {
			case "files":
				kept[r.Number] = r.has(n) || kept[r.Number-1]
			case "rollback":
				kept[r.Number] = kept[r.Restores]
			default:
				kept[r.Number] = r.has(n)
			}
		}
		if !kept[len(all)] {
			continue
		}
		if got, err := s.voters()[0].Do("POLICY", "GET", version(n).name); got == nil && err == nil {
			s.history.violate(unconfirmed, "%s is missing after %v", version(n).name, all[len(all)-1])
		}
	}
}

// revisions returns the history of the configuration. It reads the files of each revision once.
func (s *system) revisions() ([]revision, error) {
	server := s.voters()[0].Server()
	all, err := server.Revisions(context.Background())
	for _, r := range all[min(len(s.history.revisions), len(all)):] {
		full, err := server.Revision(context.Background(), r.Number)
		if err != nil {
			return nil, err
		}
		texts := map[embedded.Kind]string{}
		for _, f := range full.Files {
			texts[f.Kind] = comment.ReplaceAllString(string(f.Text), "")
		}
		s.history.revisions = append(s.history.revisions, revision{r, texts})
	}
	return s.history.revisions, err
}

var (
	comment = regexp.MustCompile(`^#.*\n`)
	// A node logs each cause at its first occurrence, whatever its failure mode makes of the request.
	unknownInLog = regexp.MustCompile(`(cause|check_error)=unknown_policy.*?\bv(\d+)\b.*`)
)

// readRevisions completes the history.
func (s *system) readRevisions() {
	all, err := s.revisions()
	if err != nil || len(all) == 0 {
		s.history.violate(stuck, "a healthy system has no history: %v", err)
		return
	}
	for _, n := range s.members() {
		if got, want := n.Info("INFO", "revision").Int("revision"), all[len(all)-1].Number; got != int64(want) {
			s.history.violate(diverged, "%s has revision %d instead of %d", n.Name, got, want)
		}
	}
	for _, n := range s.Nodes {
		if log := n.Log(); strings.Contains(log, "=unknown_policy") {
			for _, match := range unknownInLog.FindAllStringSubmatch(log, -1) {
				if isSidecar(n) && s.disks[n] != nil && match[1] == "cause" {
					continue // a warning that its own rules are outdated, for which no request has failed
				}
				number, _ := strconv.Atoi(match[2])
				s.history.unknown[number] = fmt.Sprintf("%s logs %s", n.Name, match[0])
			}
		}
	}
}

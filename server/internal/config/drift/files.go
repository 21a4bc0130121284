package drift

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/server/internal/revision"
)

// kindNouns holds the terms that messages use for each kind's document and file.
var kindNouns = map[revision.Kind]struct{ document, file string }{
	revision.Policies:   {"policies", "policies file"},
	revision.Rules:      {"rules", "rules file"},
	revision.EnvoyRules: {"Envoy rules", "Envoy rules file"},
}

var commandBySource = map[revision.Source]string{revision.FromApply: "stint apply", revision.FromRollback: "stint config rollback"}

// checkFiles adds findings for the files of one kind that are invalid, or that match neither the adopted file nor
// the document in force.
func (c *checker) checkFiles(k revision.Kind) {
	s := c.State
	adopted, inForce, pending := s.Adopted[k], s.Current.Documents[k], s.Pending(c.Voters)[k]
	voted, digests := false, map[string]bool{}
	for _, n := range c.Nodes {
		if f, has := n.Files[k]; has {
			voted, digests[f.Digest] = voted || n.Votes, true
		}
	}
	// If no voter has a file of this kind, the cluster adopts none. That is harmless if a revision manages this
	// kind anyway, or if the non-voters all have the same rules file, which they then use.
	harmless := !voted && (adopted.Digest == "" || adopted.Ended) && (s.Manages(k) || (k != revision.Policies && len(digests) == 1))

	var invalid, different findingGroup
	for i := range c.Nodes {
		n := &c.Nodes[i]
		file, has := n.Files[k]
		if file.Error != "" {
			invalid.addNode(c, n, Finding{Cause: Invalid, Option: string(k), Problem: true, Detail: file.Error}, true)
		}
		if !has || s.Empty() || s.Err != nil || len(c.Voters) == 0 || slices.Contains([]string{"", adopted.Digest, inForce.Digest}, file.Digest) {
			continue
		}
		f := Finding{Cause: Differs, Option: string(k), Detail: file.Path}
		switch {
		case !n.Votes:
			f.Cause = NoVote
		case file.Digest == pending:
			f.Cause = Pending
		case file.Changed || adopted.Digest == "":
			f.Cause = NoMajority
		}
		if !harmless {
			f.Since = c.differenceStart(n, f.Option, file.Digest, file.Since)
			f.Problem = c.isPastGrace(f.Since)
		}
		if i == 0 && k == revision.Policies {
			c.PoliciesMismatch = f.Problem
		}
		if file.Error == "" {
			different.addNode(c, n, f, false)
		}
	}

	c.addFileFindings(k, invalid, different)
	if voted || !adopted.Ended {
		c.checkReplacedByCommand(k)
	}
}

func (c *checker) addFileFindings(k revision.Kind, invalid, different findingGroup) {
	s, noun, adopted := c.State, kindNouns[k], c.State.Adopted[k]
	c.addFindings(invalid, func(f *Finding) (string, string) {
		return fmt.Sprintf("The %s of %s has a mistake", noun.file, f.describeNodes()),
			fmt.Sprintf("the old %s are still in use. Correct the file. %s", noun.document, reloadHint)
	})
	effect := "that file has no effect"
	if !s.Manages(k) && k == revision.Policies {
		effect = "no revision has the policies yet, so the leader uses its own file"
	} else if !s.Manages(k) {
		effect = fmt.Sprintf("no revision has the %s yet, so each node uses its own", noun.document)
	}
	c.addFindings(different, func(f *Finding) (string, string) {
		subject := fmt.Sprintf("The %s of %s", noun.file, f.describeNodes())
		if adopted.Digest != "" && (f.Cause == NoVote || f.Cause == NoMajority) {
			subject += " differs from the one last adopted, and"
		}
		switch f.Cause {
		case NoVote:
			return subject + " does not count", effect + ". Only the files of voters count (shard 1's voters, if sharded): make the files the same, or use stint apply. " + reloadHint
		case Pending:
			return subject + " is not adopted yet", effect + ", although most voters have it. Rules wait for a new policies file that has their policies, and the leader must be able to fetch and store all changed files. Finish the rollout, or use stint apply"
		case NoMajority:
			return subject + " has no majority", effect + ". Give most voters the same new file, put the old one back, or use stint apply. " + reloadHint
		}
		return subject + " differs from the one last adopted", effect + ". Replace it with the other nodes' file, or put it in force with stint apply. " + reloadHint
	})
}

// checkReplacedByCommand adds an informational finding if an apply or rollback has replaced the adopted files of a
// kind. This does not count as drift.
func (c *checker) checkReplacedByCommand(k revision.Kind) {
	noun, adopted, inForce := kindNouns[k], c.State.Adopted[k], c.State.Current.Documents[k]
	if adopted.Digest != "" && adopted.Digest != inForce.Digest {
		until := "most voters load a changed file"
		if len(c.Nodes) == 1 && len(c.Voters) == 1 {
			until = "this node loads a changed file"
		}
		f := Finding{Cause: Applied, Option: string(k), Title: fmt.Sprintf("The %s in force did not come from the files", noun.document)}
		f.Text = fmt.Sprintf("they are from %s, and stay until %s. stint config show prints them", commandBySource[inForce.Source], until)
		if inForce.ID == "" {
			f.Title = fmt.Sprintf("The %s of the files are not in force", noun.document)
			f.Text = "a command has removed them, until " + until + " or stint apply puts them back"
		}
		c.Findings = append(c.Findings, f)
	}
}

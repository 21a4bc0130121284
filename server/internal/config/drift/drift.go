// Package drift detects nodes whose configuration files or ACL users differ from the cluster's. It also finds rules
// whose policy is missing. INFO, the metrics and the log show its findings, and `stint status` and the admin UI
// read them from INFO.
//
// The package contacts no other node, because every node has the stored reports of all nodes, including nodes that
// are down.
package drift

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/config/control"
	"github.com/stint-dev/stint/server/internal/revision"
)

// Grace is how long a difference is tolerated before it counts as a problem. Kubelets update the same volume up to
// two minutes apart.
const Grace = 5 * time.Minute

// Cause is the machine-readable kind of a Finding.
type Cause string

// The causes of findings.
const (
	Invalid    Cause = "invalid"     // a file has an error
	Differs    Cause = "differs"     // a voter's file differs from the adopted file, and has not changed since the adoption
	NoMajority Cause = "no_majority" // a voter's file has changed, but too few voters have the same content
	Pending    Cause = "pending"     // most voters have a new file, and the leader has not adopted it
	NoVote     Cause = "no_vote"     // a file differs on a node that is not a voter of the first shard
	Users      Cause = "users"       // a node's ACL users differ from the majority's
	Unreported Cause = "unreported"  // the leader has not stored this node's report
	Refused    Cause = "refused"     // the leader cannot adopt the files of the majority
	Unreadable Cause = "unreadable"  // this node cannot read the stored state
	Unenforced Cause = "unenforced"  // a node cannot read the rules of the revision

	Applied Cause = "applied" // the document in force did not come from the files; never a problem

	Unbilled    Cause = "unbilled"    // adopted files have dropped or shortened a usage history
	Omitted     Cause = "omitted"     // policies stay in force although the policies file lacks them; never a problem
	Unconfirmed Cause = "unconfirmed" // the current revision adopted files that have warnings; never a problem

	PlainCredentials Cause = "plain_credentials" // rules keep the unhashed keys of an earlier release; never a problem
	DefectiveRules   Cause = "defective_rules"   // rules have mistakes that are errors in a new rule; never a problem
	NoForce          Cause = "no_force"          // Envoy descriptors with a billed policy omit "force"; never a problem

	NoPolicy      Cause = "no_policy"      // rules name a policy that does not exist, or that limits concurrency
	RetiredPolicy Cause = "retired_policy" // rules name a policy that a revision has dropped
)

// OfNodes lists the causes that can count as problems, except NoPolicy and RetiredPolicy.
var OfNodes = [...]Cause{Invalid, Differs, NoMajority, Pending, NoVote, Users, Unreported, Refused, Unreadable, Unenforced, Unbilled}

// Finding describes one anomaly on one or more nodes. Its texts are single printable lines of bounded length.
type Finding struct {
	Cause   Cause
	Option  string    // the name of the server flag for the affected file, such as "rules", or ""
	Problem bool      // if false, the finding is informational
	Since   time.Time // when the difference began; zero for findings that have no grace period

	Self  bool     // this node is affected
	Count int      // the number of affected nodes, rules or policies, or of warnings
	Nodes []string // the names of the first maxListed affected nodes

	Title string // a short sentence without a full stop
	Text  string // the explanation and the remedy
	// Detail is a path or an error. An error can quote any part of a file, so Detail needs stricter access control
	// than the other fields.
	Detail string
}

// Status is the configuration as one node sees it.
type Status struct {
	Revision revision.Revision // the current revision, with Author sanitized for printing
	Findings []Finding         // problems come before informational findings

	PoliciesMismatch   bool // this node's policies file has differed from the cluster's for at least Grace
	RulesWithoutPolicy int
}

// Monitor derives the Status of one node. It is safe for concurrent use, and its zero value is ready.
type Monitor struct {
	mu         sync.Mutex
	seen       map[differenceKey]time.Time // when this node first saw each present difference
	references policyRefCache
}

// differenceKey identifies one node's difference from the configuration across calls of Check.
type differenceKey struct {
	node, option, digest string
	since                int64 // the latest stored timestamp passed to differenceStart, in Unix ms
}

// Check returns the current Status. A sidecar passes an Observation without nodes.
func (m *Monitor) Check(o control.Observation, r Rules) *Status {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := checker{Observation: o, before: m.seen, seen: map[differenceKey]time.Time{}, Revision: o.State.Current}
	c.Revision.Author = Excerpt(c.Revision.Author)
	c.Findings, c.RulesWithoutPolicy = m.references.findBrokenRefs(r)
	if len(o.Nodes) > 0 {
		c.checkStoredState()
		for _, k := range revision.Kinds {
			c.checkFiles(k)
		}
		c.checkUsers()
		c.checkAdoptionWarnings(r.Policies)
	}
	m.seen = c.seen
	var problems, others []Finding
	for _, f := range c.Findings {
		if f.Problem {
			problems = append(problems, f)
		} else {
			others = append(others, f)
		}
	}
	c.Findings = append(problems, others...)
	return &c.Status
}

// checker holds the state of one call of Monitor.Check.
type checker struct {
	control.Observation
	Status
	before, seen map[differenceKey]time.Time
}

// differenceStart returns when a node began to differ from the configuration. That is normally the latest of the
// timestamps that the leader stored. But those are zero until the report is stored, and the leader's clock may be
// ahead. In these cases, the result is the time when this node first saw the difference.
func (c *checker) differenceStart(n *control.Node, option, digest string, stored ...time.Time) time.Time {
	latest := slices.MaxFunc(stored, time.Time.Compare)
	d := differenceKey{n.ID, option, digest, latest.UnixMilli()}
	first, known := c.before[d]
	if !known || first.After(c.Now) {
		first = c.Now
	}
	c.seen[d] = first
	if stored[0].IsZero() || first.Before(latest) {
		return first
	}
	return latest
}

func (c *checker) isPastGrace(since time.Time) bool { return c.Now.Sub(since) >= Grace }

// findingGroup merges similar findings from several nodes, so that the output does not grow with the cluster.
type findingGroup []Finding

// addNode adds n to the group's finding with the same Cause and Problem as f, and creates that finding if
// necessary. If byDetail is set, Detail must match too.
func (g *findingGroup) addNode(c *checker, n *control.Node, f Finding, byDetail bool) {
	f.Detail = Excerpt(f.Detail)
	alike := func(other Finding) bool {
		return other.Cause == f.Cause && other.Problem == f.Problem && (!byDetail || other.Detail == f.Detail)
	}
	i := slices.IndexFunc(*g, alike)
	if i < 0 && byDetail && len(*g) >= maxErrors {
		f.Detail = otherErrors
		i = slices.IndexFunc(*g, alike)
	}
	if i < 0 {
		i, *g = len(*g), append(*g, f)
	}
	to := &(*g)[i]
	to.Count++
	if n.Name != "" && len(to.Nodes) < maxListed {
		to.Nodes = append(to.Nodes, Excerpt(n.Name))
	}
	to.Self = to.Self || n.ID == c.Nodes[0].ID
	if f.Since.Before(to.Since) {
		to.Since = f.Since
	}
}

// addFindings adds a group's findings to the Status, with the title and text that describe returns.
func (c *checker) addFindings(g findingGroup, describe func(f *Finding) (title, text string)) {
	slices.SortStableFunc(g, func(a, b Finding) int { return cmp.Compare(a.Cause, b.Cause) }) // so that every node shows the same order
	for _, f := range g {
		f.Title, f.Text = describe(&f)
		c.Findings = append(c.Findings, f)
	}
}

// Bounds of the output.
const (
	maxListed = 128 // nodes in Finding.Nodes
	maxNamed  = 10  // nodes or rules in a sentence
	maxErrors = 3   // distinct errors for one option; this node's error is always included
	maxText   = 500 // bytes of a path, an error or an author

	otherErrors = "these nodes have different errors: run stint status on each node to see them"
)

// describeNodes names the nodes of a finding.
func (f *Finding) describeNodes() string {
	switch len(f.Nodes) {
	case 0:
		return "this node"
	case 1:
		return "node " + f.Nodes[0]
	}
	return "nodes " + formatNameList(f.Nodes, f.Count)
}

// formatNameList joins up to maxNamed names, and appends "and N more" if the total count is larger.
func formatNameList(names []string, count int) string {
	names = names[:min(len(names), maxNamed)]
	if more := count - len(names); more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(names, ", "), more)
	}
	return strings.Join(names, ", ")
}

// Excerpt returns the start of user-supplied text, as input.Printable shows it.
func Excerpt(s string) string {
	return input.Printable(strings.ToValidUTF8(s[:min(len(s), maxText)], "?"))
}

// reloadHint tells operators how to reload a file. It also names Reload, because SIGHUP would terminate an
// embedding program that does not handle the signal.
const reloadHint = "Without --watch, a node reads a file at SIGHUP (embedded: Reload)"

// checkStoredState adds findings for conditions that prevent changing or enforcing the revision.
func (c *checker) checkStoredState() {
	s, self := c.State, &c.Nodes[0]
	if s.Err != nil {
		c.Findings = append(c.Findings, Finding{
			Cause: Unreadable, Problem: true, Self: true, Count: 1, Detail: Excerpt(s.Err.Error()), Title: "This node cannot read the stored configuration",
			Text: "it uses its own rules files, and cannot make revisions. Upgrade it to the version of the other nodes, or restore a backup",
		})
	} else if c.Unstored {
		// If no configuration is stored yet, this finding never becomes a problem, because the node's own files apply.
		f := Finding{Cause: Unreported, Self: true, Count: 1, Title: "The files of this node are not reported yet"}
		f.Text = "the files cannot be adopted until the leader (shard 1's, if sharded) has stored this node's report. That needs a quorum, so start the nodes that are down; this node keeps trying"
		if s.Empty() {
			f.Text = "revisions begin when there is a quorum. Until then, nodes use their own files"
		} else {
			f.Since = c.differenceStart(self, "", "", time.Time{})
			f.Problem = c.isPastGrace(f.Since)
		}
		c.Findings = append(c.Findings, f)
	}
	if s.Refused != "" {
		c.Findings = append(c.Findings, Finding{
			Cause: Refused, Option: string(revision.Policies), Problem: true, Self: true, Count: 1, Detail: Excerpt(s.Refused), Title: "The leader rejects the files of the majority",
			Text: "the configuration stays as it was. Correct the files on most voters, or use stint apply. " + reloadHint,
		})
	}
	var troubled findingGroup
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Trouble != "" {
			troubled.addNode(c, n, Finding{Cause: Unenforced, Problem: true, Detail: n.Trouble}, true)
		}
	}
	c.addFindings(troubled, func(f *Finding) (string, string) {
		return "The rules of the revision are not enforced on " + f.describeNodes(),
			"earlier rules stay in use there. Upgrade stint there, or go back with stint config rollback"
	})
}

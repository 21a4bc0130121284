//go:build unix

package sim

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing/synctest"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/embedded"
)

var kinds = []embedded.Kind{embedded.Policies, embedded.Rules, embedded.EnvoyRules}

// site is the rule, for HTTP and for Envoy, whose policy each edit renames. As a policy it stands for the one that the
// rule names when a request arrives.
var site = policy{name: "site", algorithm: "fixed-window", limit: 30}

// maxVersions bounds the names of that policy. Each has a limit of its own, so a response tells which has decided, also
// under an override.
const maxVersions = overrideRaise

func version(n int) policy {
	return policy{name: fmt.Sprint("v", n), algorithm: site.algorithm, limit: site.limit + int64(n)}
}

// rule returns the name of the rule that leads to the policy.
func (p policy) rule() string {
	if strings.HasPrefix(p.name, "v") {
		return site.name
	}
	return p.name
}

// edition is one state of the three files. Nodes begin with the zero value.
type edition struct {
	version int   // of the policy that the site's rules name
	keeps   int   // the versions below this one exist too, so the edit adds a policy instead of renaming it
	raise   int64 // is added to the limits of the other policies; less than overrideRaise
}

func (e edition) String() string {
	return fmt.Sprintf("v%d (keeps %d, limits +%d)", e.version, e.keeps, e.raise)
}

func (e edition) has(n int) bool { return n == e.version || n < e.keeps }

func (p *plan) text(k embedded.Kind, e edition) string {
	var b strings.Builder
	b.WriteString(map[embedded.Kind]string{embedded.Policies: "policies:\n", embedded.Rules: "rules:\n", embedded.EnvoyRules: "domain: " + domain + "\ndescriptors:\n"}[k])
	add := func(p policy) {
		switch {
		case k == embedded.Policies:
			fmt.Fprintf(&b, "  %s:\n    %s: "+algorithms[p.algorithm]+"\n", p.name, p.algorithm, p.limit)
			if p.fail != "" {
				fmt.Fprintf(&b, "    fail: %s\n", p.fail)
			}
		case p.algorithm == "concurrency":
		case k == embedded.Rules:
			fmt.Fprintf(&b, "- {name: %s, match: {header: X-Rule-%[1]s}, key: 'header:X-User', cost: 'header:X-Cost', policy: %s}\n", p.rule(), p.name)
		default:
			fmt.Fprintf(&b, "- {key: %s, policy: %s}\n", p.rule(), p.name)
		}
	}
	if k == embedded.Policies {
		b.WriteString(p.billedPolicies() + customerPolicies())
	}
	for _, mixed := range mixedPolicies {
		if p.isDefaultMode(mixed.fail) {
			mixed.fail = ""
		}
		add(mixed)
	}
	for n := range maxVersions {
		if n == e.version || (k == embedded.Policies && e.has(n)) {
			add(version(n))
		}
	}
	for _, p := range p.policies {
		if p.keepsCount() {
			p.limit += e.raise
		}
		add(p)
	}
	return b.String()
}

// disk is the files of one node.
type disk struct {
	edition
	broken map[embedded.Kind]bool
	wiped  bool // the node may have no stored revision
}

func (s *system) path(n *harness.Node, k embedded.Kind) string {
	return filepath.Join(s.dir, n.Name+"-"+string(k)+".yaml")
}

// giveFiles gives a node the first edition.
func (s *system) giveFiles(n *harness.Node) {
	c := &n.Config
	c.RulesFile, c.EnvoyRulesPath, c.Watch = s.path(n, embedded.Rules), s.path(n, embedded.EnvoyRules), s.plan.watch
	if !isSidecar(n) {
		c.PoliciesFile = s.path(n, embedded.Policies)
	}
	s.disks[n] = new(disk)
	s.store(n, edition{})
}

// store replaces all files of a node in one step, as Kubernetes does. They differ from those of other nodes in a comment.
func (s *system) store(n *harness.Node, e edition) {
	s.disks[n].edition, s.disks[n].broken = e, map[embedded.Kind]bool{}
	for _, k := range kinds {
		if err := os.Rename(s.write("next", "# of "+n.Name+"\n"+s.plan.text(k, e)), s.path(n, k)); err != nil {
			s.T.Fatal(err)
		}
	}
}

// edit is store for a node that may be running.
func (s *system) edit(n *harness.Node, e edition) {
	synctest.Wait() // or a reload that is under way could read some of the old files and some of the new
	s.history.edit(n, e)
	s.store(n, e)
}

// damages make a file invalid.
var damages = map[string]func(valid string) string{
	"misspelled":   func(valid string) string { return valid + "polices: {}\n" },
	"emptied":      func(string) string { return "" },
	"half-written": func(valid string) string { return valid[:strings.LastIndex(valid, "{")+4] },
}

func (s *system) damage(n *harness.Node, k embedded.Kind, how string) {
	s.disks[n].broken[k] = true
	s.write(filepath.Base(s.path(n, k)), damages[how](s.plan.text(k, s.disks[n].edition)))
}

// reload is SIGHUP. It does not hold up the schedule while it waits for a quorum.
func (s *system) reload(n *harness.Node) {
	server, confirm, broken := n.Server(), s.history.beginReload(n), len(s.disks[n].broken) > 0
	if server == nil {
		return
	}
	s.operators.Go(func() {
		if err := server.Reload(context.Background()); n.Server() != server {
			return // a process that is killed tells nothing
		} else if err == nil {
			confirm()
		} else if !broken && s.history.isCalm() {
			s.history.violate(needless, "%s does not reload valid files: %v", n.Name, err)
		}
	})
}

// start starts the nodes that are not running. One that may refuse an invalid file gets it repaired.
func (s *system) start(nodes ...*harness.Node) {
	for _, n := range nodes {
		s.CheckAlive()
		if d := s.disks[n]; d != nil && len(d.broken) > 0 && !n.Running() {
			if err := n.TryStart(); err != nil {
				if !d.wiped && (n.Config.Raft.Addr != "" || n.Config.Watch) {
					s.history.violate(keptDown, "%s: %v", n.Name, err)
				}
				s.edit(n, d.edition)
			}
		}
		harness.Group{n}.Start()
	}
}

// wipe loses the data of a node, which then joins as a new one.
func (s *system) wipe(n *harness.Node) {
	n.Kill()
	n.Wipe()
	n.Config.Raft.BootstrapExpect, s.disks[n].wiped = 0, true
	s.history.mayJoin(n)
}

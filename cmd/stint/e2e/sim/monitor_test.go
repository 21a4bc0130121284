//go:build unix

package sim

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/server/health"
)

// problems returns what `stint status` reports for a node.
func problems(n *harness.Node) []health.Problem {
	info := n.Info("INFO")
	if info == nil {
		return []health.Problem{{Name: "unreachable", Title: "It does not answer"}}
	}
	return health.Judge(health.Info(info))
}

// monitor looks at a node as an operator would, each time that its failure mode has allowed a request.
type monitor struct {
	system *system

	mu   sync.Mutex
	seen map[sighting]time.Time // when status and the metrics last showed it
}

type sighting struct {
	node *harness.Node
	mode string
}

// fresh is how long one look at a node stands for its later responses. Each look takes about a millisecond of CPU.
const fresh = 500 * time.Millisecond

// unexplained returns "" if one of the nodes that may have answered a request shows its failure mode, or else what
// they lack.
func (m *monitor) unexplained(nodes harness.Group, r *request) (lacks string) {
	m.mu.Lock()
	for _, n := range nodes {
		if time.Since(m.seen[sighting{n, r.mode()}]) < fresh {
			m.mu.Unlock()
			return ""
		}
	}
	m.mu.Unlock()
	for _, n := range nodes {
		what := m.lacks(n, r)
		if what == "" {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.seen[sighting{n, r.mode()}] = time.Now()
			return ""
		}
		lacks += fmt.Sprintf("%s %s. ", n.Name, what)
	}
	return lacks
}

func (m *monitor) lacks(n *harness.Node, r *request) string {
	info := n.Info("INFO")
	metrics, err := m.scrape(n)
	if info == nil || err != nil || !n.RunningSince(m.system.history.start.Add(r.begin)) {
		return "" // it is down or has just been, which both status and a failed scrape show
	}
	has := func(metric string) bool {
		return regexp.MustCompile(`(?m)^` + metric + `\{mode="` + r.mode() + `".*\} [1-9]`).Match(metrics)
	}
	switch {
	case !has("stint_failed_decisions_total"):
		return "has not counted the mode"
	case m.system.history.now()-r.begin >= time.Second && m.system.disturbed.Load():
		return "" // a fault may have held the response back, and the node shows only the last second
	case !has("stint_fail_mode_active"):
		return "has no gauge that says that the mode is active"
	case !slices.ContainsFunc(health.Judge(health.Info(info)), func(p health.Problem) bool { return p.Bad && p.Name != "unknown_policy" }):
		return "has a status that does not say that limits are failing"
	}
	return ""
}

func (m *monitor) scrape(n *harness.Node) ([]byte, error) {
	c := http.Client{Timeout: timeout, Transport: &http.Transport{DialContext: m.system.Dialer(harness.Operator), DisableKeepAlives: true, DisableCompression: true}}
	resp, err := c.Get("http://" + n.Config.AdminAddr + "/metrics")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	return io.ReadAll(resp.Body)
}

//go:build unix

package cluster

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

const closedLogin = "  login:\n    fixed-window: {limit: 1, period: 1d}\n    fail: closed\n"

func TestACutPoliciesFileDropsNoLimit(t *testing.T) {
	for _, way := range []string{"reload", "watch", "restart"} {
		t.Run(way, func(t *testing.T) {
			simulate(t, func(t *testing.T, b *testbed) {
				s := b.shell(nil)
				path := s.file("policies.yaml", apiPolicy(10)+closedLogin)
				c := b.startCluster(3, func(_ int, n *node) { n.Config.PoliciesFile, n.Config.Watch = path, way == "watch" })
				c.must("LIMIT", "login", "eve")
				during(time.Second)

				s.file("policies.yaml", apiPolicy(20))
				for _, n := range c.nodes {
					if way == "reload" {
						n.Reload()
					} else if way == "restart" {
						n.Stop()
						n.Start()
						c.ready()
					}
				}
				during(3 * time.Second)
				wantCapacity(t, 20, c.nodes...)
				s.node = c.nodes.Without(c.nodes.AwaitLeader())[0]
				if got := s.node.Must("LIMIT", "login", "eve").([]any)[0]; got != int64(0) {
					t.Error("login limits nothing any more")
				}
				s.want(0, "put login back into the file", "status")
				if page := statusInAdminUI(s.node); !strings.Contains(page, "Put login back into the file") {
					t.Errorf("the admin UI shows %s", page)
				}

				s.want(1, "give --yes", "apply", path)
				if way == "reload" {
					s.want(0, "- login:", "apply", path, "--yes")
				} else {
					s.node.Must("POLICY", "DEL", "login")
				}
				during(time.Second)
				if got := s.node.Must("POLICY", "GET", "login"); got != nil || strings.Contains(s.want(0, "", "status"), "omits") {
					t.Errorf("login is %v, or the status still names it", got)
				}
			})
		})
	}
}

func statusInAdminUI(n *node) string {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "http://127.0.0.1/api/status", nil)
	r.RemoteAddr = "127.0.0.1:1"
	n.Server().AdminHandler().ServeHTTP(w, r)
	return w.Body.String()
}

func TestAFollowerGuardsQuotasAndRollbacks(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		s := b.shell(nil)
		path := s.file("rules.yaml", "rules:\n- {name: a, limit: 5 5/m}\n- {name: b, limit: 5 5/m}\n")
		c := b.startCluster(3, func(_ int, n *node) { n.Config.RulesFile = path })
		during(time.Second)
		s.node = c.nodes.Without(c.nodes.AwaitLeader())[0]
		quota := func(limit string) string {
			return s.file("quota.yaml", "policies:\n  q:\n    calendar-window: {limit: "+limit+", period: month}\n")
		}
		s.want(0, "Revision 2", "apply", quota("10000"))
		s.want(1, "! A key that has used the lower quota is denied until its month ends", "apply", quota("300"))
		s.want(0, "Revision 3", "apply", quota("300"), "--yes")
		s.want(0, "Revision 4", "config", "rollback")
		s.want(1, "revision 4 is already a rollback to revision 2", "config", "rollback", "--yes")
		s.want(0, "Revision 5", "config", "rollback", "3", "--yes")
	})
}

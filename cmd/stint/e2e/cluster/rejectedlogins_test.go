//go:build unix

package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stint-dev/stint/cmd/stint/internal/render"
)

func TestStatusNotesTheRejectedLoginsOfAllNodes(t *testing.T) {
	simulate(t, func(t *testing.T, b *testbed) {
		users := b.shell(nil).file("users.acl", "user default on nopass ~* &* +@all\nuser app,1 on >right +@all\nuser gone off >right\n")
		c := b.startShards([]int{3, 1}, func(_ int, n *node) { n.Config.ACLFile = users })
		first, second := c.shard(1).nodes, c.shard(2).nodes
		s := b.shell(first[0])
		b.Eventually("the new shard has caught up", func() bool {
			code, _, _ := s.run("status")
			return code == 0
		})
		for _, attempt := range []struct {
			at   *node
			user string
		}{{first[1], "app,1"}, {first[1], "app,1"}, {second[0], "app,1"}, {first[0], "gone"}, {first[2], "s3cret"}} {
			if _, err := attempt.at.Do("AUTH", attempt.user, "wrong"); err == nil {
				t.Fatalf("%s has logged in", attempt.user)
			}
		}
		r := httptest.NewRequest(http.MethodGet, "http://localhost/api/top", nil)
		r.SetBasicAuth("s3cret-too", "wrong")
		first[2].Server().AdminHandler().ServeHTTP(httptest.NewRecorder(), r)

		want := fmt.Sprintf(`: healthy
note        3 logins of user app,1 were rejected in the last minute, on 1/%s, 2/%s
note        2 logins with an unknown user name were rejected in the last minute, on 1/%s
note        1 login of user gone was rejected in the last minute, on 1/%s
up `, first[1].Name, second[0].Name, first[2].Name, first[0].Name)
		s.want(0, want, "status")
		var status render.Status
		text := s.want(0, "", "status", "--json")
		err := json.Unmarshal([]byte(text), &status)
		if err != nil || len(status.RejectedLogins) != 3 || status.RejectedLogins[0].User != "app,1" || strings.Contains(text, "s3cret") {
			t.Errorf("%v: %s", err, text)
		}
		if all := fmt.Sprint(first[0].Must("INFO", "all")); strings.Contains(all, "rejected_logins") {
			t.Error("INFO all queries every node")
		}
	})
}
